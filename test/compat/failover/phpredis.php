<?php
// Runs the commands of its input with phpredis, one at a time, and connects again after an exception (application.ts).

// SETUP

while ($line = fgets(STDIN)) {
    [$id, $command] = explode(' ', trim($line), 2);
    try {
        $redis ??= connectToDure();
        $reply = $redis->rawCommand(...explode(' ', $command));
        // phpredis returns false for some error replies, and throws for the others.
        echo $id, $reply === false ? ' error ' : ' ok ', json_encode($reply === false ? $redis->getLastError() : $reply), "\n";
    } catch (RedisException $error) {
        echo "$id error ", json_encode($error->getMessage()), "\n";
        $redis = null;
    }
}

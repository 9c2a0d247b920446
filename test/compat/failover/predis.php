<?php
// Runs the commands of its input with Predis, one at a time (application.ts).

require 'Predis/autoload.php';

// SETUP

while ($line = fgets(STDIN)) {
    [$id, $command] = explode(' ', trim($line), 2);
    try {
        $reply = $redis->executeRaw(explode(' ', $command), $isError);
        echo $id, $isError ? ' error ' : ' ok ', json_encode($reply), "\n";
    } catch (Exception $error) {
        echo "$id error ", json_encode($error->getMessage()), "\n";
    }
}

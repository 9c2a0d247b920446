<?php
// Requests that count their visits in PHP sessions. Several of these programs share the sessions, so a count is exact
// only if the session lock is (../workers.test.ts).

$url = parse_url(getenv('REDIS_URL'));
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://{$url['host']}:{$url['port']}");
ini_set('redis.session.locking_enabled', '1');
// By default a request waits 20 ms for the lock, and then continues without it.
ini_set('redis.session.lock_retries', '-1');
ini_set('error_reporting', (string) E_ALL);
ini_set('display_errors', 'stderr');

$sessions = 4;
$requests = 0;
do {
    $id = 'visitor' . $requests++ % $sessions;
    session_id($id);
    session_start();
    $visits = $_SESSION['visits'] = ($_SESSION['visits'] ?? 0) + 1;
    session_write_close();
    file_put_contents(getenv('RUNS_FILE'), "$id $visits\n", FILE_APPEND);
    [$input, $none] = [[STDIN], null];
} while (stream_select($input, $none, $none, 0, 50000) === 0);
echo "added $requests\n";

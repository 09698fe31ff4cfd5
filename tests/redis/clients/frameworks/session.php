<?php
// Argument: a port. Increments a counter in a locked phpredis session 25 times, and prints the values that it wrote.
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://127.0.0.1:$argv[1]");
ini_set('redis.session.locking_enabled', '1');
// By default phpredis gives up after a few retries and drops the write, on Redis too.
ini_set('redis.session.lock_retries', '-1');

for ($i = 0; $i < 25; $i++) {
    session_id('shared');
    session_start();
    $written[] = $_SESSION['count'] = ($_SESSION['count'] ?? 0) + 1;
    session_write_close();
}
echo json_encode($written);

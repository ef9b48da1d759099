<?php
// Predis as a Sentinel client. Arguments and output: see ../sentinel.test.ts.
require 'Predis/autoload.php';

$options = ['timeout' => 1, 'read_write_timeout' => 1];
if ($argc > 2) {
    $options += ['username' => $argv[2], 'password' => $argv[3]];
    $options += ['scheme' => 'tls', 'ssl' => ['cafile' => $argv[4]]];
}

/** Predis 1 drops a Sentinel's login from its parameters, but keeps that of a connection. */
function connectionTo(string $address, array $options) {
    [$host, $port] = explode(':', $address);
    return (new Predis\Connection\Factory())->create(['host' => $host, 'port' => $port] + $options);
}

function nowMs(): int {
    return (int) (microtime(true) * 1000);
}

while (true) {
    $started = (string) nowMs();
    try {
        // Like each request to a PHP program, each step has a new client.
        $client = new Predis\Client(
            array_map(fn ($each) => connectionTo($each, $options), explode(',', $argv[1])),
            ['replication' => 'sentinel', 'service' => 'mymaster', 'parameters' => $options],
        );
        $client->set('php', $started);
        [, $members] = $client->pipeline(fn ($pipe) => $pipe->hset('php:h', 'f', $started)->hgetall('php:h'));
        if ($client->get('php') === $started && $members === ['f' => $started]) {
            echo "served Predis $started ", nowMs(), "\n";
        }
    } catch (Predis\PredisException $error) {
        fwrite(STDERR, "Predis {$error->getMessage()}\n");
    }
    usleep(100_000);
}

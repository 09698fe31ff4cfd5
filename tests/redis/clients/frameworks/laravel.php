<?php
// Arguments: two ports. Prints what two applications with Laravel's default Redis configuration observe.
require __DIR__ . '/autoload.php';

function application(int $port): array {
    $server = ['host' => '127.0.0.1', 'port' => $port];
    $app = new Illuminate\Container\Container();
    $app['config'] = new Illuminate\Config\Repository(['cache' => [
        'default' => 'redis',
        'prefix' => 'laravel_cache',
        'stores' => ['redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'default']],
    ]]);
    $app['redis'] = new Illuminate\Redis\RedisManager($app, 'phpredis', [
        'options' => ['prefix' => 'laravel_database_'],
        'default' => $server + ['database' => 0],
        'cache' => $server + ['database' => 1],
    ]);
    return [(new Illuminate\Cache\CacheManager($app))->store(), $app['redis']];
}

[$one, $redis] = application($argv[1]);
[$two] = application($argv[2]);

$one->putMany(['a' => [1], 'b' => 2], 60);
$seen['cache'] = [$two->many(['a', 'b']), $two->add('a', 'x', 60), $two->add('c', 'x', 60), $two->increment('b')];

$one->tags(['people', 'artists'])->put('ann', 1, 60);
$one->tags(['people', 'authors'])->put('bob', 2, 60);
$two->tags('authors')->flush();
$seen['tags'] = [$two->tags(['people', 'artists'])->get('ann'), $two->tags(['people', 'authors'])->get('bob')];

[$first, $second] = [$one->lock('job', 60), $two->lock('job', 60)];
$seen['locks'] = [$first->get(), $second->get(), $second->release(), $first->release(), $second->get()];

$seen['allowed'] = $seen['throttled'] = 0;
for ($i = 0; $i < 20; $i++) {
    $limiter = new Illuminate\Cache\RateLimiter($i % 2 ? $one : $two);
    $seen['allowed'] += (int) $limiter->attempt('login', 5, fn () => true);
    $seen['throttled'] += $redis->throttle('api')->allow(5)->every(60)->block(0)->then(fn () => 0, fn () => 1);
}

$funnel = fn ($work) => $redis->funnel('import')->limit(2)->block(0)->then($work, fn () => 'full');
$seen['funnel'] = [$funnel(fn () => $funnel(fn () => $funnel(fn () => 'ran'))), $funnel(fn () => 'ran')];

// The lock is in database 0.
$one->flush();
$seen['flushed'] = [$two->get('a'), $first->get()];
echo json_encode($seen);

<?php
// Arguments: two ports. Prints what two applications observe of Symfony's Lock and tag-aware cache.
require __DIR__ . '/autoload.php';

use Symfony\Component\Cache\Adapter\{RedisAdapter, RedisTagAwareAdapter};
use Symfony\Component\Lock\{LockFactory, Store\RedisStore};

$clients = array_map(fn ($port) => RedisAdapter::createConnection("redis://127.0.0.1:$port"), array_slice($argv, 1));

[$first, $second] = array_map(fn ($redis) => (new LockFactory(new RedisStore($redis)))->createLock('job'), $clients);
$seen['exclusive'] = [$first->acquire(), $second->acquire(), $second->acquireRead()];
$first->refresh();
$first->release();
$seen['shared'] = [$first->acquireRead(), $second->acquireRead(), $second->acquire()];

[$one, $two] = array_map(fn ($redis) => new RedisTagAwareAdapter($redis, 'app'), $clients);
$keys = array_map(fn ($i) => "item$i", range(1, 600));
$hits = fn () => count(array_filter(iterator_to_array($two->getItems($keys)), fn ($item) => $item->isHit()));
foreach ($keys as $i => $key) $one->saveDeferred($one->getItem($key)->set($i)->tag($i % 3 ? 'common' : 'rare'));
$seen['tags'] = [$one->commit(), $hits(), $two->invalidateTags(['common']), $hits()];
$seen['removal'] = [$one->deleteItem('item1'), $hits(), $one->clear(), $hits()];
echo json_encode($seen);

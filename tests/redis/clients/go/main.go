// Tests Go clients in standalone and cluster mode. Run by tests/redis/clients/go.test.ts.
// Arguments: the client name, the standalone ports of two nodes, and a Redis Cluster port.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func check(holds bool, what string, err error) {
	if !holds || err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
		os.Exit(1)
	}
}

func main() {
	addresses := []string{}
	for _, port := range os.Args[2:] {
		addresses = append(addresses, "127.0.0.1:"+port)
	}
	clients := map[string]func(context.Context, []string){"go-redis": goRedis, "rueidis": rueidisCache}
	clients[os.Args[1]](context.Background(), addresses)
	fmt.Println("ok")
}

func goRedis(ctx context.Context, addresses []string) {
	one := redis.NewClient(&redis.Options{Addr: addresses[0]})
	two := redis.NewClient(&redis.Options{Addr: addresses[1]})
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses[2:]})

	for name, client := range map[string]redis.UniversalClient{"plain": one, "cluster": cluster} {
		for i := 0; i < 100; i++ {
			err := client.Set(ctx, fmt.Sprintf("%s:%d", name, i), i, time.Minute).Err()
			check(true, name+" SET", err)
		}
		value, err := two.Get(ctx, name+":42").Int()
		check(value == 42, name+" GET", err)
		check(true, name+" HSET", client.HSet(ctx, name+":hash", "a", 1, "b", 2).Err())
		fields, err := two.HGetAll(ctx, name+":hash").Result()
		check(len(fields) == 2 && fields["b"] == "2", name+" HGETALL", err)
		_, err = client.Pipelined(ctx, func(pipe redis.Pipeliner) error {
			for i := 0; i < 50; i++ {
				pipe.Incr(ctx, fmt.Sprintf("%s:count:%d", name, i%5))
			}
			return nil
		})
		check(true, name+" pipeline", err)
		count, err := two.Get(ctx, name+":count:0").Int()
		check(count == 10, name+" count", err)
	}

	subscription := two.Subscribe(ctx, "news")
	_, err := subscription.Receive(ctx)
	check(true, "SUBSCRIBE", err)
	check(true, "PUBLISH", one.Publish(ctx, "news", "hello").Err())
	// Keep publishing: on a busy machine, SUBSCRIBE may return before the subscription is active in NATS.
	go func() {
		for {
			time.Sleep(100 * time.Millisecond)
			one.Publish(ctx, "news", "hello")
		}
	}()
	message, err := subscription.ReceiveMessage(ctx)
	check(err == nil && message.Payload == "hello", "message", err)
}

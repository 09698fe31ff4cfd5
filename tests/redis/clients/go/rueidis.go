package main

import (
	"context"
	"time"

	"github.com/redis/rueidis"
)

// By default rueidis caches the results of DoCache and relies on the server's invalidation messages.
func rueidisCache(ctx context.Context, addresses []string) {
	open := func(address string) rueidis.Client {
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{address}})
		check(true, "connection to "+address, err)
		return client
	}
	writer := open(addresses[1])
	write := func(key, value string) {
		check(true, "SET", writer.Do(ctx, writer.B().Set().Key(key).Value(value).Build()).Error())
	}
	for name, address := range map[string]string{"plain": addresses[0], "cluster": addresses[2]} {
		reader := open(address)
		for _, key := range []string{name + ":a", name + ":b", name + ":c"} {
			write(key, "1")
			read := func() (string, bool) {
				result := reader.DoCache(ctx, reader.B().Get().Key(key).Cache(), time.Minute)
				value, err := result.ToString()
				check(true, name+" GET", err)
				return value, result.IsCacheHit()
			}
			value, isHit := read()
			check(value == "1" && !isHit, name+" first read", nil)
			// While partitions are still moving, the server may invalidate the client's whole cache.
			giveUpAt := time.Now().Add(10 * time.Second)
			for !isHit {
				check(time.Now().Before(giveUpAt), name+" never caches "+key, nil)
				value, isHit = read()
			}
			check(value == "1", name+" second read", nil)
			write(key, "2")
			giveUpAt = time.Now().Add(10 * time.Second)
			for value != "2" {
				check(time.Now().Before(giveUpAt), name+" change of "+key, nil)
				time.Sleep(time.Millisecond)
				value, _ = read()
			}
		}
	}
}

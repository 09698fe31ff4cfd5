//! Tests redis-rs in standalone and cluster mode. Run by tests/redis/clients/rust.test.ts.
//! Arguments: the standalone ports of two nodes, and a Redis Cluster port.
use redis::{cluster::ClusterClient, Client, Commands, ConnectionLike, RedisResult};
use std::collections::HashMap;

fn use_one(name: &str, writer: &mut impl ConnectionLike, reader: &mut impl ConnectionLike) -> RedisResult<()> {
    for i in 0..100 {
        writer.set_ex::<_, _, ()>(format!("{name}:{i}"), i, 60)?;
    }
    assert_eq!(reader.get::<_, i32>(format!("{name}:42"))?, 42);
    let fields = [("a", 1), ("b", 2)];
    writer.hset_multiple::<_, _, _, ()>(format!("{name}:hash"), &fields)?;
    let found: HashMap<String, i32> = reader.hgetall(format!("{name}:hash"))?;
    assert_eq!(found, fields.map(|(field, value)| (field.to_string(), value)).into());
    Ok(())
}

fn main() -> RedisResult<()> {
    let urls: Vec<String> = std::env::args().skip(1).map(|port| format!("redis://127.0.0.1:{port}")).collect();
    let mut one = Client::open(urls[0].as_str())?.get_connection()?;
    let mut two = Client::open(urls[1].as_str())?.get_connection()?;
    let mut cluster = ClusterClient::new(vec![urls[2].as_str()])?.get_connection()?;
    use_one("rust", &mut one, &mut two)?;
    use_one("rust:cluster", &mut cluster, &mut two)?;

    let counts: (i32, i32) = redis::pipe().atomic().incr("rust:count", 1).incr("rust:count", 1).query(&mut one)?;
    assert_eq!(counts, (1, 2));

    let mut subscription = two.as_pubsub();
    subscription.subscribe("rust:news")?;
    // Keep publishing: on a busy machine, SUBSCRIBE may return before the subscription is active in NATS.
    std::thread::spawn(move || {
        while one.publish::<_, _, ()>("rust:news", "hello").is_ok() {
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
    });
    assert_eq!(subscription.get_message()?.get_payload::<String>()?, "hello");
    println!("ok");
    Ok(())
}

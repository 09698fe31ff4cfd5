# Arguments: two ports. Prints what two applications observe of Rails's cache store in database 1.
require "json"
require "logger"
require "active_support/all"

one, two = ARGV.map { |port| ActiveSupport::Cache.lookup_store(:redis_cache_store, url: "redis://127.0.0.1:#{port}/1") }
other = Redis.new(port: ARGV[0])
other.set("rails:other", "kept")

seen = { fetch: [one.fetch("user", expires_in: 60) { "first" }, two.fetch("user") { "second" }] }
one.write_multi({ "view/a" => [1], "view/b" => 2 })
seen[:multi] = two.read_multi("view/a", "view/b", "view/c")
seen[:counter] = [one.increment("hits", 1, expires_in: 60), two.increment("hits")]
two.delete_matched("view/*")
seen[:matched] = [one.exist?("view/a"), one.exist?("user")]
two.clear
seen[:cleared] = [one.read("user"), other.get("rails:other")]
puts JSON.generate(seen)

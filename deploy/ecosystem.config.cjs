// Three nodes on one machine under PM2, with NATS at localhost:4222:
//
//     pm2 start deploy/ecosystem.config.cjs
//     PM2_CONCURRENT_ACTIONS=1 pm2 reload deploy/ecosystem.config.cjs
//
// Without that variable, PM2 restarts two nodes at a time, which loses entries with one replica.
const { join } = require("node:path");

module.exports = {
  apps: [1, 2, 3].map((i) => ({
    name: `node-${i}`,
    script: join(__dirname, "../dist/cli/main.js"),
    args: "start",
    // In cluster mode, the new process would start while the old one still holds the node ID and ports.
    exec_mode: "fork",
    // Waits until the node has its share of the partitions and no replica is missing.
    wait_ready: true,
    // Longer than --ready-timeout (5 min).
    listen_timeout: 320_000,
    // Covers --drain-timeout (1 min) plus shutdown. PM2's default of 1.6 s is safe only while no replica is missing.
    kill_timeout: 100_000,
    // A node exits while NATS is down. Without a delay, PM2 would give up after 16 quick restarts.
    restart_delay: 2_000,
    // Restarting doesn't fix an invalid option (exit code 2) or a failed disk (74).
    stop_exit_codes: [2, 74],
    env: {
      RINGCACHE_NODE: `node-${i}`,
      RINGCACHE_HTTP: `:${8080 + i}`,
      RINGCACHE_REDIS: `:${6380 + i}`,
      RINGCACHE_MAX_MEMORY: "15%",
    },
  })),
};

/** The Redis version reported to clients, which use it to decide which commands are available. */
export const redisVersion = "7.4.0";

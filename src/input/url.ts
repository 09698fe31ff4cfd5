/** Adds `localhost` to an address that names only a port. The URL parser would read `8081` as the IPv4 address 0.0.31.145. */
export function withHost(address: string): string {
  return address.replace(/^([a-z]+:\/\/)?:?(\d{1,5})(?=\/|$)/i, "$1localhost:$2");
}

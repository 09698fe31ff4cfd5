/** `1 key`, `1,024 keys`. The forms may include a verb that has to agree, as in `entry was` and `entries were`. */
export function counted(count: number, one: string, many = `${one}s`): string {
  // `toLocaleString` would load locale data while a node starts.
  return `${String(count).replace(/\B(?=(\d{3})+$)/g, ",")} ${count === 1 ? one : many}`;
}

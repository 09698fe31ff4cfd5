/** The ways of replacing an application's instances, and what `docs/reference/failures.md` promises for each. */

export const dimensions = {
  oldCount: [1, 2, 3, 4],
  newCount: [1, 2, 3, 4],
  strategy: ["rolling", "overlapping", "stop first", "rollback"],
  stop: ["SIGTERM", "SIGKILL", "short grace", "pause"],
  /** What becomes of a stopped instance's address. `unreachable`: old and new instances never reach each other. */
  addresses: ["refuse", "vanish", "unreachable"],
  disks: ["none", "some", "all"],
  hasLaptop: [false, true],
} as const;

export type Deployment = { readonly [Name in keyof typeof dimensions]: (typeof dimensions)[Name][number] };

export const deploymentCount = Object.values(dimensions).reduce((count, { length }) => count * length, 1);

/** Coprime to {@link deploymentCount}, so that consecutive seeds differ in all dimensions and visit each deployment once. */
const stride = 2_851;

export function deploymentOf(seed: number): Deployment {
  let rest = (seed * stride) % deploymentCount;
  const entries = Object.entries(dimensions).map(([name, values]) => {
    const value = values[rest % values.length];
    rest = Math.floor(rest / values.length);
    return [name, value];
  });
  return Object.fromEntries(entries);
}

/** An instance with a disk inherits the volume of its slot, as in a StatefulSet. */
export function hasVolume({ disks }: Deployment, slot: number): boolean {
  return disks === "all" || (disks === "some" && slot % 2 === 0);
}

function isAbrupt({ stop }: Deployment): boolean {
  return stop === "SIGKILL" || stop === "short grace";
}

/** How soon after the last start or exit every key must be writable. */
export function limitMsOf(deployment: Deployment): number {
  const { addresses, newCount, oldCount, strategy } = deployment;
  if (strategy === "stop first") return isAbrupt(deployment) ? 150_000 : 30_000;
  if (addresses !== "unreachable")
    return isAbrupt(deployment) && deployment.disks !== "none" ? 150_000 : 30_000;
  if (isAbrupt(deployment)) return 300_000;
  return newCount < oldCount || strategy === "rollback" ? 150_000 : 30_000;
}

/** Whether the new instances may stay outsiders until they are restarted. */
export function mayNeedRestart(deployment: Deployment): boolean {
  const { addresses, strategy } = deployment;
  return addresses === "unreachable" && strategy !== "stop first" && isAbrupt(deployment);
}

/** Whether even kills may lose nothing, because each follows the readiness of a new instance. */
export function survivesKills({ addresses, disks, newCount, oldCount, strategy }: Deployment): boolean {
  return strategy === "rolling" && newCount >= oldCount && addresses !== "unreachable" && disks === "none";
}

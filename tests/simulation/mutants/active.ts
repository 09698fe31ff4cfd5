/** The mutant whose edits take effect in the simulator's bundle. Without one, the original code runs. */
export const activeMutant: { name: string | undefined } = { name: undefined };

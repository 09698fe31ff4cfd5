/** For a cache of an earlier release in this process. Its node holds the cluster at a level at which nothing relies on signals. */
export const absentSignalKey = {
  isNear: true,
  peek: (): string => "",
  read: async (): Promise<string> => "",
  change: async (): Promise<string> => "",
};

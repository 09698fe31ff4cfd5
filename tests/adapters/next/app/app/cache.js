import { sharedCache } from "ringcache";

export const cache = sharedCache({ coordination: process.env.COORDINATION });

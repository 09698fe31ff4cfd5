import { beforeEach, expect, test } from "vitest";
import { ManualRuntime } from "../../tests/support/manual-runtime.ts";
import { Claim, type Claimant, Share, TransferAdmission } from "./admission.ts";

const mib = 1024 * 1024;

let runtime: ManualRuntime;
let admission: TransferAdmission;

class Client implements Claimant {
  readonly share = new Share(this);
  movedBytes = 0;
  expectedBytes = 0;
  isExecuting = false;
  isDraining = false;
  isAdmitted = false;

  claim(sizeMib: number, kind: Claim = Claim.request): this {
    this.isAdmitted = admission.claim(this.share, sizeMib * mib, kind);
    return this;
  }

  admitted(): void {
    this.isAdmitted = true;
  }
}

const claims = (...sizesMib: number[]): Client[] => sizesMib.map((size) => new Client().claim(size));

async function admittedAfter(delayMs: number, clients: readonly Client[]): Promise<boolean[]> {
  await runtime.advance(delayMs);
  return clients.map(({ isAdmitted }) => isAdmitted);
}

beforeEach(() => {
  runtime = new ManualRuntime();
  admission = new TransferAdmission(runtime, 4 * mib, 12 * mib);
});

test("large claims are granted in order, and medium ones overtake them", async () => {
  const [first, ...others] = claims(16, 16, 3, 1);
  expect(await admittedAfter(0, others)).toEqual([false, false, true]);
  admission.release(first!.share);
  expect(await admittedAfter(0, others)).toEqual([true, false, true]);
});

test("when all holders need more memory, one continues ahead of new claims", async () => {
  const clients = claims(8, 8, 8);
  for (const client of clients.slice(0, 2)) client.claim(24, Claim.rest);
  expect(await admittedAfter(0, clients)).toEqual([false, true, false]);
});

test("a claim waits for a slow client, but not for one that has stopped", async () => {
  const [slow, ...others] = claims(16, 16);
  for (let i = 0; i < 10; i++) {
    slow!.movedBytes += mib;
    expect(await admittedAfter(1_000, others)).toEqual([false]);
  }
  expect(await admittedAfter(2_000, others)).toEqual([true]);
  admission.release(others[0]!.share);
  await runtime.advance(50);
  expect(runtime.timers).toBe(0);
});

test("fifty stalled clients don't delay the next claim by a full timeout each", async () => {
  claims(...new Array<number>(50).fill(16));
  expect(await admittedAfter(8_000, claims(16))).toEqual([true]);
});

test("another node's reply waits only for a share that is draining", async () => {
  const [holder] = claims(16);
  const first = new Client().claim(16, Claim.reply);
  admission.release(first.share);
  holder!.isDraining = true;
  const replies = [first, new Client().claim(16, Claim.reply)];
  expect(await admittedAfter(0, replies)).toEqual([true, false]);
  admission.release(holder!.share);
  expect(await admittedAfter(0, replies)).toEqual([true, true]);
});

test("an idle holder stops counting although no claim waits", async () => {
  claims(16);
  expect(admission.isFull).toBe(true);
  await runtime.advance(3_000);
  expect(admission.isFull).toBe(false);
});

/** One WebAssembly instance of Lua, with limited steps and memory. It has no access to files, clocks or the environment. */
import type { CApi, CFunction, FunctionTable } from "./c-api.ts";

/** TypeScript declares it only for browsers. */
declare const WebAssembly: {
  Module: new (binary: Uint8Array) => object;
  Instance: new <Exports>(module: object, imports: object) => { exports: Exports };
  RuntimeError: new () => Error;
};

/**
 * How long a script may run on the main thread without a pause: 15 to 60 ms. A step is one function call or loop
 * iteration of the interpreter.
 */
export const stepsMax = 4_000_000;
export const memoryBytesMax: number = 128 * 1024 * 1024;
const pageBytes = 64 * 1024;

/** Work outside the interpreter, in steps of about the same duration. */
export const Cost = {
  copiedByte: 1 / 16,
  scannedByte: 1,
  hostCall: 30,
  value: 50,
  exception: 4_000,
} as const;
/** Accessing the counter from JavaScript is slow, so charges are collected first. */
const unchargedMax = 20_000;

/** `(module (import "a" "f" (func (param i32) (result i32))) (export "f" (func 0)))`: tables hold only WebAssembly functions. */
const adapterBinary = "0061736d0100000001060160017f017f02070101610166000007050101660000";

export interface LuaModule {
  readonly lua: object;
  readonly adapter: object;
}

export function compileModule(binary: Uint8Array): LuaModule {
  return {
    lua: new WebAssembly.Module(binary),
    adapter: new WebAssembly.Module(Buffer.from(adapterBinary, "hex")),
  };
}

export interface InstanceOptions {
  module(): LuaModule;
  /** Called before the memory grows. It may block. */
  beforeGrowth?(): void;
  /** Returns more steps, or throws {@link LimitExceeded}. Absent: the first budget is the limit. */
  refill?(): number;
}

/** Emscripten implements `longjmp`, and so Lua's errors, by throwing through JavaScript. */
const longjmp = Symbol("longjmp");

/** Thrown when a script exceeds a limit. Lua cannot catch it, and the instance is unusable afterwards. */
export class LimitExceeded extends Error {}

export class Instance {
  readonly api: CApi;
  /** Replaced whenever the memory grows. */
  heap: Buffer;
  readonly #table: FunctionTable;
  readonly #functions = new Map<number, CFunction>();
  readonly #options: InstanceOptions;
  #uncharged = 0;

  constructor(options: InstanceOptions) {
    this.#options = options;
    const env = this.#imports();
    const { exports } = new WebAssembly.Instance<CApi>(options.module().lua, {
      env,
      wasi_snapshot_preview1: env,
    });
    const { __indirect_function_table: table, __wasm_call_ctors: initialize } = exports;
    // V8 keeps the exports in a hash table, but treats the properties of a prototype as constants.
    this.api = Object.create({ ...exports });
    this.#table = table;
    this.heap = Buffer.from(exports.memory.buffer);
    this.steps = stepsMax;
    this.api.outOfSteps.value = this.pointerTo(() => this.#refill());
    initialize();
  }

  /** The remaining budget. */
  get steps(): number {
    return this.api.steps.value - this.#uncharged;
  }

  set steps(steps: number) {
    this.api.steps.value = steps;
    this.#uncharged = 0;
  }

  /** Call it before doing the work. */
  charge(steps: number): void {
    this.#uncharged += steps;
    if (this.#uncharged < unchargedMax) return;
    const left = this.steps;
    if (left < 0) this.#refill();
    else this.steps = left;
  }

  #refill(): number {
    if (this.#options.refill === undefined) throw new LimitExceeded("step");
    this.steps = this.#options.refill();
    return 0;
  }

  /** The name of the limit that caused the exception, if any. */
  limitOf(thrown: unknown): string | undefined {
    if (thrown instanceof LimitExceeded) return thrown.message;
    if (thrown instanceof WebAssembly.RuntimeError) return "memory";
    return thrown instanceof RangeError && thrown.message.includes("call stack") ? "stack" : undefined;
  }

  protected functionAt(pointer: number): CFunction {
    if (!this.#functions.has(pointer)) this.#functions.set(pointer, this.#table.get(pointer));
    return this.#functions.get(pointer)!;
  }

  protected pointerTo(f: (state: number) => number): number {
    return this.#table.grow(
      1,
      new WebAssembly.Instance<{ f: CFunction }>(this.#options.module().adapter, { a: { f } }).exports.f,
    );
  }

  #imports(): object {
    const provided: Record<string, (...args: number[]) => unknown> = {
      invoke_vii: (pointer, a, b) => {
        const stack = this.api.stackSave();
        try {
          this.functionAt(pointer)(a, b);
        } catch (thrown) {
          if (thrown !== longjmp) throw thrown;
          this.api.stackRestore(stack);
          this.api.setThrew(1, 0);
        }
      },
      _emscripten_throw_longjmp: () => {
        this.charge(Cost.exception);
        throw longjmp;
      },
      emscripten_memcpy_js: (to, from, size) => {
        this.charge(Cost.hostCall + size * Cost.copiedByte);
        this.heap.copyWithin(to, from, from + size);
      },
      emscripten_resize_heap: (size) => this.#grow(size >>> 0),
      emscripten_date_now: () => 0,
      // An error number, which leaves the environment empty.
      environ_sizes_get: () => 1,
    };
    const missing = (name: string) => (): never => {
      throw new Error(`Lua called ${name}, which the sandbox does not provide`);
    };
    return new Proxy(provided, { get: (_, name: string) => provided[name] ?? missing(name) });
  }

  #grow(neededBytes: number): number {
    if (neededBytes > memoryBytesMax) throw new LimitExceeded("memory");
    const sizeBytes = Math.min(Math.max(neededBytes, 2 * this.heap.length), memoryBytesMax);
    this.#options.beforeGrowth?.();
    this.api.memory.grow(Math.ceil((sizeBytes - this.heap.length) / pageBytes));
    this.heap = Buffer.from(this.api.memory.buffer);
    return 1;
  }
}

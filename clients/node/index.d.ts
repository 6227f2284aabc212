// The types and the documentation of all calls. `npm run lint` compares them with the code in lib/.
import type { Client, ClientBase, ClientConfig, Pool } from 'pg';

declare global {
  interface SymbolConstructor {
    readonly asyncDispose: unique symbol;
  }
}

/** One name, or several whose leases are taken together: all or none. */
export type Names = string | Iterable<string>;

/** May return a promise. The lease is held until that has settled. */
export type Work = (lease: Lease) => unknown;

/** A client of pg after BEGIN, or a transaction of Knex, Drizzle (over pg), TypeORM or Prisma. */
export type Transaction =
  | ClientBase
  | { isCompleted(): boolean } // Knex
  | { rollback(): never } // Drizzle
  | { $queryRawUnsafe(query: string, ...values: never[]): unknown } // Prisma
  | { isTransactionActive: boolean } // a QueryRunner of TypeORM
  | { queryRunner?: { isTransactionActive: boolean } | undefined }; // an EntityManager

/** The same, a pool, or the main object of Knex, Drizzle, TypeORM or Prisma. */
export type Database = Transaction | Pool | { transaction(...args: never[]): unknown };

/** What has happened to one name. A tenure has a grant, renewals, and then exactly one loss or release. */
export interface LeaseEvent {
  /** A hand-over counts as a release. So does a release without an answer, when the library stops trying. */
  kind: 'grant' | 'renewal' | 'release' | 'loss';
  name: string;
  token: string;
  /**
   * Milliseconds. For a grant: since the call, with the wait. For a renewal or a release: of the statement. For a loss:
   * since the last renewal that succeeded, or the grant.
   */
  latency: number;
}

export interface LeasesOptions {
  /** The most connections for tries and releases. Renewals have one more. Default: 4. */
  connections?: number | undefined;
  /**
   * The most connections for waits. Further names are tried every 100 ms, outside the server's queue. Default: 4, and
   * more while the server uses less than half of `max_connections`, but not behind a pooler or with a CONNECTION LIMIT.
   */
  waits?: number | undefined;
  /** Gets a line for each trouble. Default: `console.warn`. */
  log?: ((line: string) => void) | undefined;
  /**
   * Gets each event in a later turn of the event loop, outside the async context of any request. A promise that it
   * returns is not awaited. Its errors are logged, and so are the events that are dropped while 50,000 wait.
   */
  onEvent?: ((event: LeaseEvent) => unknown) | undefined;
}

/** All times are in milliseconds. */
export interface AcquireOptions {
  /** If this process dies, the lease expires after that time. At least 1000. Default: 30000. */
  ttl?: number | undefined;
  /** How long to wait for the lease. `Infinity` waits without limit. Default: 0 for `run()`, `Infinity` for `acquire()`. */
  wait?: number | undefined;
  /** No other process gets the lease until that time after the grant, also after the release. */
  keep?: number | undefined;
  /** The loss is told that long before the expiry, so that a step of the work can end. Default: ttl / 4, at most 2000. */
  grace?: number | undefined;
  /**
   * Ends the wait when it is aborted, within about two seconds even if the network hangs. A late grant is released in the
   * background. Once the lease is held, it aborts `lease.signal` with the same reason, which `check()` throws.
   */
  signal?: AbortSignal | undefined;
}

export interface Options extends AcquireOptions {
  /**
   * Does the work once in each period of this length: milliseconds, or an interval of PostgreSQL such as `'1 month'`.
   * Work that returns has succeeded. So work that stops early has to throw, as `check()` does.
   */
  oncePer?: number | string | undefined;
  /** The time zone of the periods, such as `'Europe/Berlin'`. Periods of more than an hour need one. */
  zone?: string | undefined;
  /** Moves the beginning of each period, for example by `'3 hours'`. */
  start?: number | string | undefined;
  /** Does the work once for this key of at most 255 bytes, instead of a period. */
  once?: string | undefined;
  /** How often the work may start for one key. Each call makes at most one attempt. Default: 1. */
  attempts?: number | undefined;
}

/** A lease that this process holds while the work runs, or several. They are lost as soon as one of them is lost. */
export interface Lease {
  readonly name: string;
  /** The names of all leases, sorted. Several leases have no `name` and no `token`. */
  readonly names: readonly string[];
  /** The owner in the view `leases`. Each lease that is taken has its own. */
  readonly owner: string;
  /** The fencing token. As a number, it is larger than all earlier ones of this lease. */
  readonly token: string;
  /** The fencing tokens by name. */
  readonly tokens: ReadonlyMap<string, string>;
  /** With `once` or `oncePer`: the key of this run. */
  readonly runKey: string | undefined;
  /** With `once` or `oncePer`: the number of this attempt, from 1. */
  readonly runAttempt: number | undefined;
  /** Whether the work has to stop. Reads the clock. */
  readonly lost: boolean;
  /** Is aborted when the lease is lost. The reason is the `Lost`. */
  readonly signal: AbortSignal;
  /**
   * Throws `Lost` if the lease is lost, and the reason of the option `signal` if that is aborted. Reads the clock, so it
   * also works after a pause of the process.
   */
  check(): void;
  /**
   * Lets the transaction commit only before the next process gets the lease.
   * Call it first in the transaction. Rejects with `Lost` if the lease is lost.
   *
   * Await it before you write. Only a client with `getTransactionStatus()` (pg 8.21 or later) gets the fence
   * immediately, so that statements which are queued after this call cannot overtake it.
   *
   * Refuses a pool, and a connection without a transaction. That check takes two statements with TypeORM, Prisma, a
   * wrapper of a client, or pg before 8.21.
   */
  fence(transaction: Transaction): Promise<void>;
  /**
   * Passes the fence, and records the success of the run in this transaction. Its writes then commit at most once for the
   * key. After a rollback the run has not succeeded, even if the work returns. The log then says so.
   * As with `fence()`, await it before you commit, and roll back if it rejects.
   */
  finish(transaction: Transaction): Promise<void>;
  /**
   * Releases the lease before the work ends. Rejects with `Lost` if the lease was lost. A second call changes nothing.
   * With `once` or `oncePer`, call `finish()` first.
   */
  release(): Promise<void>;
  /**
   * Sets a text that all roles can read in the view `leases` until the tenure ends. `null` removes the text. The client
   * needs the role that has taken the lease. Rejects with `Lost` if the lease is lost.
   */
  setNote(client: Database, note: string | null): Promise<void>;
  /**
   * Gives the lease to the successor, or to the first in the queue. Call it between two steps of the work, outside of a
   * transaction. The client needs the role that has taken the lease.
   *
   * Returns true if the tenure is over, which is no loss. Returns false if the lease is still held. Rejects with `Lost`
   * if the tenure had ended, or if no answer comes within 10 s or a shorter ttl.
   */
  handOver(client: Database, successor?: string | null): Promise<boolean>;
}

/** A lease from `acquire()`. `await using` calls `release()` at the end of the block. */
export interface AcquiredLease extends Lease {
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * The lease is lost. The work has to stop, because another process can take the lease. `cause` has the error of the
 * server, if there is one.
 *
 * A loss can reach the work as an error of a driver or framework: SQLSTATE LEASE, a cancellation, or the end of a
 * connection. `run()` rejects with that very error, for which `instanceof Lost` is then true as well.
 */
export class Lost extends Error {}

/** Takes leases in one database. */
export class Leases {
  /**
   * Connects at the first use.
   *
   * @param database The settings of `pg.Client`, a connection string, a pool, or a function that returns a new client,
   * connected or not. A pool lends its settings, its `onConnect`, `verify` and listeners for `connect`, but no
   * connections. If the `user` or `connectionString` in its `options` changes, new calls use the new login.
   * Cancel requests follow the setting `stream`. For the client of a function, they go to its host and port.
   */
  constructor(
    database?: string | (ClientConfig & LeasesOptions) | Pool | (() => Client | Promise<Client>),
    options?: LeasesOptions,
  );

  /** Runs `work(lease)` under the lease, with the default options. */
  run(names: Names, work: Work): Promise<boolean>;
  /**
   * Runs `work(lease)` while this process holds the lease, and then releases it.
   *
   * Returns false if the lease was not available, or if the key of a run has succeeded or has no attempt left. Rejects
   * with the error of the work, or with `Lost` if the lease was lost before the work ended.
   *
   * The lease is renewed while the start or the success of a run is recorded. The library tries that for at most an
   * hour, and for at most three seconds after `close()`. The same applies to a failure, but `run()` waits only five
   * seconds for that record, which is then made in the background.
   */
  run(names: Names, options: Options, work: Work): Promise<boolean>;

  /** Waits for the lease without limit. */
  acquire(names: Names, options?: AcquireOptions & { wait?: undefined }): Promise<AcquiredLease>;
  /**
   * Takes a lease that spans calls. Returns null if it was not available within `wait`.
   *
   * The lease is renewed, and keeps the process alive, until `release()` or its loss. Unlike in `run()`, a lost lease is
   * not renewed any more: it expires unless it is released.
   */
  acquire(names: Names, options: AcquireOptions): Promise<AcquiredLease | null>;

  /**
   * Releases all leases of an owner, and returns their names. This does not stop the work of that owner. Rejects after
   * five seconds without an answer.
   */
  releaseAll(owner: string): Promise<string[]>;

  /**
   * Refuses new work, rejects the calls that wait, and tells running work of its loss. Waits up to five seconds for work,
   * releases and events, and closes the connections. Work that takes longer keeps its lease until it ends.
   *
   * A lease from `acquire()` counts as work until its `release()`, because its holder may still be in a step. Without
   * that call, `close()` takes five seconds, and logs that the lease is left to expire.
   */
  close(): Promise<void>;

  /** Waits up to five seconds for records, releases and events, and closes the idle connections. The object stays usable. */
  end(): Promise<void>;
}

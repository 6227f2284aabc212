// What hot-reload.mjs keeps on globalThis.
declare var leases: import('pg-lease').Leases | undefined;
declare var stopLeader: AbortController | undefined;

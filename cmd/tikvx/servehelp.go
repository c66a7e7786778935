package main

// serveHelp is the long help of the command "serve".
const serveHelp = `Run a simulated cluster until the process is interrupted. It speaks the protocols of PD and TiKV, so
clients in any language can use it. It keeps its data in memory only.

The command prints PD's address as soon as clients can connect. Clients get the stores' addresses
from PD. The stores listen on the ports that follow PD's port, if those are free.

There is no authentication by default. --tls-cert and --tls-key enable TLS for PD and the stores.
With --tls-ca, clients also need a certificate from an authority in that file.

Overload:
  The stores' capacity is unlimited by default. With --read-rate 1000 --read-queue 200, each store
  serves 1,000 reads a second, and responds with ServerIsBusy while 200 reads are waiting.
  --write-rate and --write-queue do the same for writes. Each key of a batch get after the first
  counts as a third of a read. The requests of --load and --gc count too.

Memory and GC:
  With --gc 10m, the cluster keeps up to 25 minutes of writes, because a GC round itself takes
  minutes. Allow memory for twice that data, since Go frees memory late. Even with a short life
  time, old versions can stay in memory for up to ten minutes. If a GC barrier blocks GC, the
  command names the barrier on standard error. Expired raw keys are dropped every minute.

Keeping data over a restart:
  Run tikvx dump before you stop the cluster, and give the file to --load. The dump contains only
  current values, without old versions, locks, regions, keyspaces or safe points. For raw keys,
  give both commands --raw. With --api v2, --load fills only the keyspace DEFAULT. Dump each other
  keyspace separately with --keyspace. After the restart, create that keyspace again, and fill it
  with tikvx load.

The control port:
  The control port never has TLS or authentication. It responds with 403 to a request from another
  origin, and to one whose Host is not localhost, a loopback address, or the host of --advertise
  or --control. It takes parameters as a JSON object in the body. Each POST responds with the new
  state.

  GET  /api/ready               200 if PD is serving and every region has a working leader,
                                otherwise 503
  GET  /api/state               the state, as described below
  GET  /api/events?after=N&limit=N
                                the latest events
  POST /api/split               makes "key" or "key_hex" the start of a region; with --api v2 the
                                key includes its keyspace prefix
  POST /api/merge               merges "region" into the neighbor "into", by default the next one,
                                and waits until it is merged
  POST /api/transfer            makes the peer of "region" on "store" the leader
  POST /api/stores/ID/crash     stops the store
  POST /api/stores/ID/restart   starts it again, after stopping it if it runs
  POST /api/stores/ID/hang      stops the store with its connections open
  POST /api/stores/ID/resume    lets it continue
  POST /api/stores/ID/isolate   cuts the store off from the other stores, but not from clients
  POST /api/stores/ID/rejoin    undoes that
  POST /api/pd/freeze           makes PD lose all requests
  POST /api/pd/resume           undoes that
  POST /api/script              adds the "line" of a fault script, or several with line breaks
  POST /api/faults              switches random faults on and off: "on" and "off" are lists of
                                fault classes, or ["all"]; "seed" chooses the faults; a "rarer"
                                of N makes message faults N times rarer
  POST /api/heal                ends all faults, removes the script, and waits until the cluster
                                is ready
  POST /api/reset               heals, undoes all splits, and deletes all keys, locks and events;
                                it keeps safe points, keyspaces and resource groups, and
                                timestamps keep rising

  An error is {"error": "the reason"}. Its status is 400 for a bad request, 409 if the cluster's
  state does not allow the call now, and 413 for a body of more than 64 KiB.

  The comments of World.Script and Fault in github.com/tikvx/tikvx/adapters/sim describe fault
  scripts and fault classes.

The state:
  The state is the cluster's actual one; PD and clients may lag behind. Keys appear as text with
  Go's escapes, such as \xff.

  pd                  address; state: running, frozen or restarting
  stores              id, address, isolated, disk_full; state: running, crashed, hung or overloaded
  regions             id, start, end, start_hex, end_hex, stores; leader: a store, or 0 during an
                      election
  locks, lock_count   the first 200 locks with key, primary, kind, start_ts and ttl_ms; the total
                      number of locks
  keys, raw_keys      the numbers of stored keys; a deleted transactional key counts until it is
                      garbage collected
  script              each line, with the numbers of requests that it has matched and struck
  faults, rarer       each class with its name, whether it is on, and the count of its faults so far
  unsupported         the calls of clients that are not served

Events:
  The control port keeps the latest 10,000 events, each with at most 16 keys. /api/events returns
  the events numbered above "after". If more than "limit" events match (default 1,000), the
  response holds the latest, and "dropped" counts the rest. To poll, pass the response's "last" as
  the next "after".

  An event contains its number "seq", its text "line", and the fields of Event in
  github.com/tikvx/tikvx/adapters/sim/view, such as "kind", "verb", "keys" and "fault".

  In events and scripts, every network client is named "client", and the garbage collector of --gc
  is named "gc". Events name a store by its simulated address, such as store-1:20160.`

package app

// WithSafePointCheck makes each read at a timestamp, and each commit that depends on it, ask PD afterwards whether
// garbage collection has passed the timestamp. That costs one more round trip, which concurrent calls share.
//
// Use it on a cluster whose garbage client-go collects (KVStore.GC). That collector lets stores drop versions without
// first publishing its safe point and waiting, as TiDB and [Admin.GC] do. By default the client caches the published
// safe point, and changes to the check by itself only when it has seen such a collection, within 30 seconds.
func WithSafePointCheck() ClientOption { return safePointCheck{} }

type safePointCheck struct{}

func (safePointCheck) applyClient(s *clientSettings) { s.checkEachRead = true }

package app

// WithSafePointCheck makes the client query PD after each snapshot read, and for each commit that depends on its
// timestamp, to verify that GC has not passed the timestamp. This costs one more round trip, which concurrent calls
// share.
//
// Use it on a cluster where client-go runs GC (KVStore.GC). Unlike TiDB and [Admin.GC], client-go lets stores drop
// versions without first publishing its safe point and waiting. By default the client caches the published safe point,
// and enables this check only after it has detected such a GC run, which takes up to 30 seconds.
func WithSafePointCheck() ClientOption { return safePointCheck{} }

type safePointCheck struct{}

func (safePointCheck) applyClient(s *clientSettings) { s.checkEachRead = true }

package monitor

import "github.com/tikvx/tikvx/ports"

// Amplification measures how many requests clients sent to commit their own transactions.
type Amplification struct {
	// Txns counts the committed transactions, and Requests their requests. Most is the highest number of requests per key
	// of any transaction.
	Requests, Txns int
	Most           float64
}

// Add merges o into a.
func (a *Amplification) Add(o Amplification) {
	a.Requests, a.Txns, a.Most = a.Requests+o.Requests, a.Txns+o.Txns, max(a.Most, o.Most)
}

// Submitted checks a request that a client sends. It counts prewrites, flushes, commits and rollbacks for
// [Amplification].
func (m *Invariants) Submitted(req ports.Request) {
	m.checkFatalRequest(req)
	switch q := req.(type) {
	case *ports.PrewriteRequest:
		m.txn(q.StartTS).sent++
	case *ports.FlushRequest:
		m.onFlushSent(q)
	case *ports.CommitRequest:
		m.txn(q.StartTS).sent++
	case *ports.BatchRollbackRequest:
		m.txn(q.StartTS).sent++
	case *ports.CheckTxnStatusRequest:
		m.checkRollbackIfNotExist(q)
	case *ports.BroadcastTxnStatusRequest:
		m.checkBroadcast(q)
	default:
	}
}

// Amplification returns the request counts of the committed transactions.
func (m *Invariants) Amplification() Amplification {
	var a Amplification
	for t := range m.each {
		if t.commit == 0 || t.sent == 0 {
			continue
		}
		a.Txns++
		a.Requests += t.sent
		a.Most = max(a.Most, float64(t.sent)/float64(max(1, t.keys)))
	}
	return a
}

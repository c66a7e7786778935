package conform

import (
	"fmt"
	"strings"
)

// transaction describes one transaction of a random sequence.
type transaction struct {
	start int
	// keys are the keys that most of its commands use.
	keys                   []string
	primary                string
	pessimistic, pipelined bool
}

// transactions returns randomly interleaved commands of four transactions. The commands need not follow the commit
// protocol's order.
func (d randomizer) transactions() []string {
	txns := make([]transaction, 4)
	for i := range txns {
		keys := d.keySubset()
		txns[i] = transaction{start: 10 * (i + 1), keys: keys, primary: keys[0], pessimistic: d.chance(50)}
	}
	if d.chance(15) {
		txns[0].pessimistic, txns[0].pipelined = false, true
	}
	var list []string
	for range 8 + d.IntN(24) {
		t := txns[d.IntN(len(txns))]
		list = append(list, d.txnCommand(t))
		if strings.HasPrefix(list[len(list)-1], "prewrite") && d.chance(50) {
			list = append(list, d.commit(t))
		}
	}
	return append(append(list, inspection()...), "scan-lock max=90", "scan ts=80")
}

func (d randomizer) txnCommand(t transaction) string {
	if d.chance(5) {
		t.primary = d.key()
	}
	if d.chance(3) {
		t.pessimistic = !t.pessimistic && !t.pipelined
	}
	switch n := d.IntN(20); {
	case n < 5 && t.pipelined:
		return d.flush(t)
	case n < 5:
		return d.prewrite(t)
	case n < 8 && t.pessimistic:
		return d.lock(t)
	case n < 11:
		return d.commit(t)
	case n < 16:
		return d.resolveCommand(t)
	}
	return d.read(t)
}

// keysOf usually returns the transaction's keys, and sometimes random keys.
func (d randomizer) keysOf(t transaction) []string {
	if d.chance(30) {
		return d.keySubset()
	}
	return t.keys
}

// ts returns a timestamp near the transactions' start_ts values, or occasionally "max".
func (d randomizer) ts() string {
	if d.chance(5) {
		return "max"
	}
	return fmt.Sprint(5 + d.IntN(60))
}

func (t transaction) forUpdate(d randomizer) int { return t.start + d.IntN(3)*d.IntN(12) }

func (d randomizer) prewrite(t transaction) string {
	s := fmt.Sprintf("prewrite start=%d primary=%s", t.start, t.primary)
	if t.pessimistic {
		s += fmt.Sprintf(" for-update=%d", t.forUpdate(d)) + d.maybe(10, "retry")
	}
	s += d.maybe(30, "async secondaries=%s", argument(d.keysOf(t))) + d.maybe(12, "one-pc") +
		d.maybe(20, "ttl=%d", d.IntN(40)) + d.maybe(20, "min-commit=%d", t.start+1+d.IntN(10)) +
		d.maybe(8, "max-commit=%d", t.start+d.IntN(40)) + d.maybe(25, "%s", d.oneOf("strict", "fast"))
	for _, k := range d.keysOf(t) {
		s += "\n" + d.mutation(t, k, "put", "put", "put", "delete", "lock", "insert", "check")
		if t.pessimistic {
			s += d.maybe(70, "action=%s", d.oneOf("locked", "locked", "checked")) + d.maybe(8, "expect=%d", t.forUpdate(d))
		}
	}
	return s
}

func (d randomizer) commit(t transaction) string {
	return fmt.Sprintf("commit start=%d commit=%d keys=%s primary=%s", t.start, t.start+d.IntN(35),
		argument(d.keysOf(t)), t.primary)
}

func (d randomizer) flush(t transaction) string {
	s := fmt.Sprintf("flush start=%d primary=%s generation=%d", t.start, t.primary, 1+d.IntN(3)) + d.maybe(20, "strict")
	for _, k := range d.keysOf(t) {
		s += "\n" + d.mutation(t, k, "put", "put", "delete", "insert")
	}
	return s
}

// mutation returns an input line for a write. Only optimistic transactions use "check".
func (d randomizer) mutation(t transaction, k string, kinds ...string) string {
	kind, value := d.oneOf(kinds...), ""
	if kind == "check" && t.pessimistic {
		kind = "put"
	}
	if kind == "put" || kind == "insert" {
		value = fmt.Sprintf(" v%d", t.start)
	}
	return kind + " " + k + value + d.maybe(20, "assert=%s", d.oneOf("exist", "absent"))
}

func (d randomizer) lock(t transaction) string {
	verb, keys, flag := "lock", argument(d.keysOf(t)), ""
	switch {
	case d.chance(15):
		verb, t.primary = "share-lock", d.oneOf(t.primary, "p")
	case d.chance(15):
		flag = " upgrade"
	case d.chance(25):
		keys, flag = "("+d.key()+")", " force"
	}
	return fmt.Sprintf("%s start=%d for-update=%d primary=%s keys=%s%s", verb, t.start, t.forUpdate(d), t.primary, keys,
		flag) + d.maybe(40, "values") + d.maybe(20, "exists") + d.maybe(10, "absent") + d.maybe(10, "if-exists") +
		d.maybe(20, "ttl=%d", d.IntN(40)) + d.maybe(15, "min-commit=%d", t.start+1+d.IntN(10))
}

// resolveCommand returns a command that checks a transaction's status, extends its TTL, or resolves or rolls back its
// locks.
func (d randomizer) resolveCommand(t transaction) string {
	switch d.IntN(8) {
	case 0:
		return fmt.Sprintf("rollback start=%d keys=%s", t.start, argument(d.keysOf(t)))
	case 1:
		return fmt.Sprintf("pessimistic-rollback start=%d for-update=%d", t.start, t.forUpdate(d)) +
			d.maybe(80, "keys=%s", argument(d.keysOf(t)))
	case 2:
		return fmt.Sprintf("check-secondaries start=%d keys=%s", t.start, argument(d.keysOf(t)))
	case 3:
		return fmt.Sprintf("heartbeat primary=%s start=%d ttl=%d", t.primary, t.start, d.IntN(200)) +
			d.maybe(30, "min-commit=%d", t.start+d.IntN(30))
	case 4:
		return fmt.Sprintf("resolve start=%d", t.start) + d.maybe(50, "commit=%d", t.start+d.IntN(35)) +
			d.maybe(50, "keys=%s", argument(d.keysOf(t)))
	case 5:
		return fmt.Sprintf("resolve\n%d committed %d\n%d rolled back", t.start, t.start+d.IntN(30), 10+t.start%40)
	}
	return fmt.Sprintf("check-txn primary=%s lock=%d caller=%s current=%d", t.primary, t.start, d.ts(),
		5+d.IntN(120)) + d.maybe(50, "rollback") + d.maybe(30, "pessimistic") + d.maybe(50, "verify") +
		d.maybe(20, "force-sync")
}

func (d randomizer) read(t transaction) string {
	header := d.maybe(15, "resolved=(%d)", t.start) + d.maybe(15, "committed=(%d)", t.start) +
		d.maybe(8, "level=%s", d.oneOf("rc", "rc-check-ts"))
	switch n := d.IntN(6); {
	case n == 0 && t.pipelined:
		return fmt.Sprintf("buffer-batch-get start=%d keys=%s", t.start, argument(d.keysOf(t)))
	case n < 2:
		return fmt.Sprintf("get k=%s ts=%s", d.key(), d.ts()) + header
	case n < 4:
		return fmt.Sprintf("batch-get keys=%s ts=%s", d.keys(), d.ts()) + header
	case n == 4:
		return fmt.Sprintf("scan-lock max=%d", 5+d.IntN(60)) + d.limit() + d.maybe(30, "from=%s", d.key())
	}
	return "scan ts=" + d.ts() + d.bounds() + d.limit() + d.maybe(30, "reverse") + d.maybe(20, "keys-only") + header
}

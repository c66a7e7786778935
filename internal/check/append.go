package check

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// AppendOp is one operation of a transaction on lists: it appends an element to the list under a key, or reads it.
type AppendOp struct {
	Key string
	// Element is the appended element, or 0 for a read. An element is appended to a key at most once in a history.
	Element int64
	// List is the result of a read.
	List []int64
}

// AppendTxn is a transaction on lists as its client saw it. For a retried transaction it is the last attempt.
type AppendTxn struct {
	// Name identifies the transaction in violations.
	Name string
	Ops  []AppendOp
	// Began and Ended are instants of one clock between which the transaction ran.
	Began, Ended ports.Instant
	Outcome      Outcome
}

// ListAppend checks transactions on lists for snapshot isolation with external consistency, using only the results that
// clients saw. Lists reveal the order of their versions, which gives the dependencies between transactions (Kingsbury
// and Alvaro: Elle, VLDB 2020). It reports
//
//   - reads that contradict the transaction's own operations, reads with a duplicate element, and two reads of one key
//     where neither list is a prefix of the other;
//   - G1a, reads of aborted appends, and G1b, reads of a transaction's intermediate appends;
//   - dependency cycles that snapshot isolation forbids (Cerone and Gotsman, JACM 2018), which are cycles without two
//     consecutive anti-dependencies. They are G0 with writes only, G1c with reads, G-single with one anti-dependency,
//     and G-nonadjacent with more. "In real time" means that the cycle depends on one transaction having finished
//     before another began.
//
// Write skew, a cycle with two consecutive anti-dependencies, is allowed. A transaction with an unknown outcome counts
// as committed if and only if a read returned one of its elements.
func ListAppend(txns []AppendTxn) []string {
	h := &appendHistory{txns: txns, writers: map[element]int{}, longest: map[string][]int64{}}
	h.index()
	for i := range txns {
		h.checkReads(i)
	}
	if len(h.violations) > 0 {
		return h.violations // the version order is unknown, or cycles would only repeat these violations
	}
	h.addDependencies()
	return append(h.violations, h.cycles()...)
}

type element struct {
	key   string
	value int64
}

// appendHistory builds the dependency graph of a list-append history.
type appendHistory struct {
	txns []AppendTxn
	// writers maps each element to the transaction that appended it.
	writers map[element]int
	// keys lists all keys in order of first use. longest has the longest list read from each key.
	keys    []string
	longest map[string][]int64
	// observed records for each transaction whether a read returned one of its elements.
	observed   []bool
	graph      dependencies
	violations []string
}

func (h *appendHistory) report(format string, args ...any) {
	h.violations = append(h.violations, fmt.Sprintf(format, args...))
}

// index finds the transaction that appended each element, and the longest list of each key.
func (h *appendHistory) index() {
	h.observed = make([]bool, len(h.txns))
	known := map[string]bool{}
	for i := range h.txns {
		for _, op := range h.txns[i].Ops {
			if !known[op.Key] {
				known[op.Key] = true
				h.keys = append(h.keys, op.Key)
			}
			if op.Element != 0 {
				h.writers[element{op.Key, op.Element}] = i
			}
		}
	}
	for i := range h.txns {
		for _, r := range h.txns[i].reads() {
			if len(r.List) > len(h.longest[r.Key]) {
				h.longest[r.Key] = r.List
			}
		}
	}
	for _, k := range h.keys {
		for _, e := range h.longest[k] {
			if w, ok := h.writers[element{k, e}]; ok {
				h.observed[w] = true
			}
		}
	}
}

// reads returns the transaction's first read of each list, without its own appends. The remaining elements were
// committed by other transactions.
func (t *AppendTxn) reads() []AppendOp {
	var list []AppendOp
	for i, op := range t.Ops {
		if op.Element != 0 {
			continue
		}
		own, again := 0, false
		for _, before := range t.Ops[:i] {
			if before.Key == op.Key && before.Element != 0 {
				own++
			}
			again = again || before.Key == op.Key && before.Element == 0
		}
		if !again {
			list = append(list, AppendOp{Key: op.Key, List: op.List[:max(0, len(op.List)-own)]})
		}
	}
	return list
}

// committed reports whether a transaction is known to be committed.
func (h *appendHistory) committed(i int) bool {
	return h.txns[i].Outcome == Committed || h.txns[i].Outcome == Unknown && h.observed[i]
}

// checkReads checks each read of a transaction separately.
func (h *appendHistory) checkReads(i int) {
	t := &h.txns[i]
	own := map[string][]int64{}
	first := map[string]bool{}
	for _, op := range t.Ops {
		switch {
		case op.Element != 0:
			own[op.Key] = append(own[op.Key], op.Element)
		case !first[op.Key]:
			// The transaction's earlier appends must be a suffix of the list. Other transactions wrote the prefix.
			n := len(op.List) - len(own[op.Key])
			if n < 0 || !slices.Equal(op.List[n:], own[op.Key]) {
				h.report("internal: %s reads %q as %v after it appended %v", t.Name, op.Key, op.List, own[op.Key])
				continue
			}
			h.checkList(i, op.Key, op.List[:n])
			own[op.Key] = slices.Clone(op.List)
		case !slices.Equal(op.List, own[op.Key]):
			h.report("internal: %s reads %q as %v instead of %v", t.Name, op.Key, op.List, own[op.Key])
		}
		first[op.Key] = first[op.Key] || op.Element == 0
	}
}

// checkList checks the part of a list that other transactions wrote.
func (h *appendHistory) checkList(reader int, key string, list []int64) {
	t, longest := &h.txns[reader], h.longest[key]
	if len(list) > len(longest) || !slices.Equal(list, longest[:len(list)]) {
		h.report("incompatible order: %s reads %q as %v, another transaction as %v", t.Name, key, list, longest)
		return
	}
	if hasDuplicate(list) {
		h.report("duplicate: %s reads %q as %v", t.Name, key, list)
	}
	for n, e := range list {
		w, ok := h.writers[element{key, e}]
		switch {
		case !ok:
			h.report("%s reads %d in %q, which was never appended", t.Name, e, key)
		case h.txns[w].Outcome == Aborted:
			h.report("G1a: %s reads %d in %q of %s, which is aborted", t.Name, e, key, h.txns[w].Name)
		case n == len(list)-1 && h.lastAppended(w, key) != e:
			h.report("G1b: %s reads %d in %q of %s, which appended more", t.Name, e, key, h.txns[w].Name)
		}
	}
}

func hasDuplicate(list []int64) bool {
	sorted := slices.Clone(list)
	slices.Sort(sorted)
	return len(slices.Compact(sorted)) != len(list)
}

// lastAppended returns the last element that a transaction appended to a list.
func (h *appendHistory) lastAppended(txn int, key string) int64 {
	for _, op := range slices.Backward(h.txns[txn].Ops) {
		if op.Key == key && op.Element != 0 {
			return op.Element
		}
	}
	return 0
}

// addDependencies builds the dependency graph.
func (h *appendHistory) addDependencies() {
	h.graph.reset(len(h.txns))
	for _, k := range h.keys {
		list := h.longest[k]
		for n := 1; n < len(list); n++ {
			h.graph.add(h.writers[element{k, list[n-1]}], h.writers[element{k, list[n]}], writeWrite)
		}
	}
	// A committed element that no read returned is ordered after all elements that were read.
	unseen := map[string][]int{}
	for i := range h.txns {
		for _, op := range h.txns[i].Ops {
			if op.Element != 0 && h.committed(i) && !slices.Contains(h.longest[op.Key], op.Element) {
				unseen[op.Key] = append(unseen[op.Key], i)
			}
		}
	}
	for i := range h.txns {
		for _, r := range h.txns[i].reads() {
			h.addReadEdges(i, r, unseen[r.Key])
		}
	}
	h.addRealTimeEdges()
}

// addReadEdges adds the dependencies of a read. The reader follows the writer of the last element that it read, and
// precedes the writer of the next element.
func (h *appendHistory) addReadEdges(reader int, r AppendOp, unseen []int) {
	if n := len(r.List); n > 0 {
		h.graph.add(h.writers[element{r.Key, r.List[n-1]}], reader, writeRead)
	}
	if longest := h.longest[r.Key]; len(r.List) < len(longest) {
		h.graph.add(reader, h.writers[element{r.Key, longest[len(r.List)]}], readWrite)
		return
	}
	for _, w := range unseen {
		h.graph.add(reader, w, readWrite)
	}
}

// addRealTimeEdges orders each transaction after all transactions that finished before it began. The edges go through a
// chain of nodes, one per finish time, which keeps their number linear.
func (h *appendHistory) addRealTimeEdges() {
	var ended []int
	for i := range h.txns {
		if h.txns[i].Outcome == Committed {
			ended = append(ended, i)
		}
	}
	slices.SortFunc(ended, func(a, b int) int { return int(h.txns[a].Ended - h.txns[b].Ended) })
	line := h.graph.addNodes(len(ended))
	for n, i := range ended {
		h.graph.add(i, line+n, realTime)
		if n > 0 {
			h.graph.add(line+n-1, line+n, realTime)
		}
	}
	for i := range h.txns {
		n, _ := slices.BinarySearchFunc(ended, h.txns[i].Began, func(e int, began ports.Instant) int {
			if h.txns[e].Ended < began {
				return -1
			}
			return 1
		})
		if n > 0 {
			h.graph.add(line+n-1, i, realTime)
		}
	}
}

// cycles reports the simplest dependency cycle that snapshot isolation forbids, if there is one.
func (h *appendHistory) cycles() []string {
	for _, search := range []struct {
		kinds dependency
		name  string
	}{
		{writeWrite, "G0"}, {writeWrite | writeRead, "G1c"}, {writeWrite | writeRead | readWrite, ""},
		{writeWrite | writeRead | realTime, "G1c in real time"},
		{writeWrite | writeRead | readWrite | realTime, " in real time"},
	} {
		path := h.graph.cycle(search.kinds)
		if path == nil {
			continue
		}
		name := search.name
		if search.kinds&readWrite != 0 {
			name = "G-nonadjacent" + search.name
			if countEdges(path, readWrite) == 1 {
				name = "G-single" + search.name
			}
		}
		return []string{name + ": " + h.describe(path)}
	}
	return nil
}

func countEdges(path []edge, kind dependency) int {
	n := 0
	for _, e := range path {
		if e.kind == kind {
			n++
		}
	}
	return n
}

// describe formats a cycle as "a -ww-> b -rw-> a".
func (h *appendHistory) describe(path []edge) string {
	text, waits := "", false
	for _, e := range path {
		if e.from < len(h.txns) {
			text += h.txns[e.from].Name + " "
			waits = false
		}
		if !waits {
			text += e.kind.String() + " "
		}
		waits = e.kind == realTime && e.to >= len(h.txns)
	}
	return text + h.txns[path[0].from].Name
}

package judge

import (
	"fmt"
	"strings"
	"time"
)

// Keys and values are single characters. The result of a scan, like the final data, is one character for each key.
const (
	keys    = "abcd"
	initial = "00--"
	absent  = '-'
)

// A task's log lists its reads and these events.
const (
	started = "start "
	aborted = "aborted "
)

// A program uses either raw or transactional keys, as a client does.
type program struct {
	tasks []task
	raw   bool
	split bool // the first key is in a region of its own
	fast  bool // one-phase and async commit
	retry bool // a conflict of Begin and Commit is retried instead of logged

	// pessimistic makes transactions lock each key before they write it. The interpreter has no locks.
	pessimistic bool
}

type task struct {
	offset time.Duration
	ops    []op
}

type verb string

const (
	get          verb = "get"
	scan         verb = "scan"
	put          verb = "put" // deletes the key if the value is absent
	swap         verb = "swap"
	snapshot     verb = "snapshot" // stays open until the task's next snapshot
	snapshotGet  verb = "snapshot.get"
	snapshotScan verb = "snapshot.scan"
	update       verb = "update"
	begin        verb = "begin"
)

type op struct {
	verb         verb
	when         condition
	key          int
	old, value   byte
	body         []op // of update and begin: get, scan and put
	serializable bool
	rollback     bool // begin ends with Rollback; not interpreted
}

var readAll = op{verb: scan}

func read(key string) op { return op{verb: get, key: strings.Index(keys, key)} }

// set takes a key followed by a value.
func set(pair string) op { return op{verb: put, key: strings.Index(keys, pair[:1]), value: pair[1]} }

func txn(body ...op) op { return op{verb: begin, body: body} }

func updating(body ...op) op { return op{verb: update, body: body} }

// A condition tests whether the task's last read contains a value. The zero condition always holds.
type condition struct {
	value byte
	seen  bool
}

func (c condition) holds(last string) bool {
	return c.value == 0 || strings.Contains(last, string(c.value)) == c.seen
}

// notes is what a task has read. The reads of a transaction stay in it only if the transaction commits.
type notes struct{ log, last string }

func (n *notes) read(result string) {
	n.log += result + " "
	n.last = result
}

func outcome(logs []string, data string) string {
	return strings.Join(logs, "| ") + "=> " + data
}

func (p program) String() string {
	text := fmt.Sprintf("raw=%t split=%t fast=%t retry=%t", p.raw, p.split, p.fast, p.retry)
	for _, t := range p.tasks {
		text += fmt.Sprintf("\n  after %v: %v", t.offset, t.ops)
	}
	return text
}

func (o op) String() string {
	text := string(o.verb)
	switch o.verb {
	case get, snapshotGet:
		text += fmt.Sprintf("(%c)", keys[o.key])
	case put:
		text += fmt.Sprintf("(%c,%c)", keys[o.key], o.value)
	case swap:
		text += fmt.Sprintf("(%c,%c,%c)", keys[o.key], o.old, o.value)
	case update, begin:
		if o.serializable {
			text += ".serializable"
		}
		text += fmt.Sprint(o.body)
	case scan, snapshot, snapshotScan:
	}
	if o.when.value != 0 {
		return fmt.Sprintf("if(saw(%c)=%t){%s}", o.when.value, o.when.seen, text)
	}
	return text
}

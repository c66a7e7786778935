package exhaust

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
	// expiring is the value of each pair with a TTL. The final data omits it.
	expiring = 't'
)

// A task's log lists its reads and these events.
const (
	started = "start "
	aborted = "aborted "
	refused = "refused " // another task has the lock or the lease
	failed  = "failed "  // the deadline has passed, or the lease is lost
	unknown = "unknown " // the write may be applied
)

// A program uses either raw or transactional keys, as a client does.
type program struct {
	tasks []task
	raw   bool
	split bool // the first key is in a region of its own
	fast  bool // one-phase and async commit
	retry bool // a conflict of Begin and Commit is retried instead of logged

	// pessimistic makes transactions lock each key before they write it. The interpreter knows only the verb lock.
	pessimistic bool

	tick       time.Duration // the unit of op.ticks
	poll       time.Duration // between the attempts of acquire
	ownClients bool          // each task has a client of its own
	persistent bool          // a call that fails without effect is repeated
}

type task struct {
	offset time.Duration
	ops    []op
	inner  bool // the ops run in a goroutine that the task starts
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
	lock         verb = "lock"    // GetForUpdate; a transaction that does not get its key rolls back
	acquire      verb = "acquire" // polls until it has created a raw key
	sleep        verb = "sleep"
	deadline     verb = "deadline" // applies to all later calls of the task
	assign       verb = "assign"   // writes a variable that the tasks share
	inspect      verb = "inspect"  // reads that variable
	lead         verb = "lead"     // takes the lease, or else ends the task
	resign       verb = "resign"
)

type op struct {
	verb         verb
	when         condition
	key          int
	old, value   byte
	body         []op // of update and begin: get, scan, put, lock and sleep
	serializable bool
	rollback     bool // begin ends with Rollback; not interpreted
	fenced       bool // the update is that of the task's lease
	ticks        int  // a TTL, or the length of a sleep, a deadline or a lock wait; 0 means no limit
}

// noWait is the op.ticks of a lock that does not wait.
const noWait = -1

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
	return strings.Join(logs, "| ") + "=> " + strings.ReplaceAll(data, string(expiring), string(absent))
}

func (p program) String() string {
	text := fmt.Sprintf("raw=%t split=%t fast=%t retry=%t", p.raw, p.split, p.fast, p.retry)
	if p.tick > 0 {
		text += fmt.Sprintf(" tick=%v poll=%v ownClients=%t", p.tick, p.poll, p.ownClients)
	}
	for _, t := range p.tasks {
		text += fmt.Sprintf("\n  after %v: %v", t.offset, t.ops)
		if t.inner {
			text += " in a goroutine"
		}
	}
	return text
}

func (o op) String() string {
	text := string(o.verb)
	switch o.verb {
	case get, snapshotGet, lock, acquire:
		text += fmt.Sprintf("(%c)", keys[o.key])
	case put:
		text += fmt.Sprintf("(%c,%c)", keys[o.key], o.value)
	case swap:
		text += fmt.Sprintf("(%c,%c,%c)", keys[o.key], o.old, o.value)
	case update, begin:
		if o.serializable {
			text += ".serializable"
		}
		if o.fenced {
			text += ".fenced"
		}
		text += fmt.Sprint(o.body)
	case assign:
		text += fmt.Sprintf("(%c)", o.value)
	case scan, snapshot, snapshotScan, sleep, deadline, inspect, lead, resign:
	}
	if o.ticks != 0 {
		text += fmt.Sprint("/", o.ticks)
	}
	if o.when.value != 0 {
		return fmt.Sprintf("if(saw(%c)=%t){%s}", o.when.value, o.when.seen, text)
	}
	return text
}

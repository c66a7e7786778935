package view

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Kind is the type of an [Event].
type Kind string

// The kinds of events. A request begins with Send, and ends for its client with Reply, Lost or Unsent.
const (
	// Send means that a client submits a request.
	Send Kind = "send"
	// Arrive means that a request reaches a store or PD.
	Arrive Kind = "arrive"
	// Wait means that a request waits in a store for a lock.
	Wait Kind = "wait"
	// Execute means that a store executes a request. A request that gets a region error is not executed.
	Execute Kind = "execute"
	// Reply means that a response reaches the client.
	Reply Kind = "reply"
	// Lost means that the client gives up on a request that may have been applied.
	Lost Kind = "lost"
	// Unsent means that a request has failed before it was sent.
	Unsent Kind = "unsent"
	// Fault is an injected fault. If it struck a request, the event identifies that request.
	Fault Kind = "fault"
	// Cluster is a change in the cluster, such as a split or a restart.
	Cluster Kind = "cluster"
	// Result means that a commit returns its Outcome to a task.
	Result Kind = "result"
	// Hold means that a task is held back so that another one overtakes it, or that the task continues.
	Hold Kind = "hold"
	// Message is a message of a test or a task.
	Message Kind = "message"
	// Note is any other line of the trace.
	Note Kind = "note"
	// Failure is a failed check.
	Failure Kind = "failure"
)

// Outcome is the result of a transaction.
type Outcome string

// The outcomes. Unknown occurs only in a [Result]. ReadOnly and Undecided occur only in a [Transaction].
const (
	Committed Outcome = "committed"
	Aborted   Outcome = "aborted"
	Unknown   Outcome = "unknown"
	// ReadOnly means that the transaction has sent no write and no lock request.
	ReadOnly Outcome = "read only"
	// Undecided means that no event has shown a commit or a rollback.
	Undecided Outcome = "undecided"
)

// Event is one step of a run. Fields that do not apply are empty. Keys and values are in the form of [Printable].
type Event struct {
	// At is the virtual time. JSON has it in nanoseconds.
	At   time.Duration `json:"at"`
	Kind Kind          `json:"kind"`
	// Task names the task that the event belongs to. It is empty for a client's background work. Client names the client
	// process.
	Task   string `json:"task,omitempty"`
	Client string `json:"client,omitempty"`
	// Store is the ID of the store that the event concerns. PD is set if it concerns PD.
	Store uint64 `json:"store,omitempty"`
	PD    bool   `json:"pd,omitempty"`
	// Request identifies a request within a run: "17" for a command of a store, "q5" for a request to PD or a probe.
	Request string `json:"request,omitempty"`
	// Verb is the request's command type, such as "Prewrite" or "Timestamp".
	Verb string `json:"verb,omitempty"`
	// Routine marks the lookups, polls and probes that a client needs for itself. A picture hides them at first.
	Routine bool `json:"routine,omitempty"`
	// Txn is the start timestamp of the transaction that the request acts on, or the timestamp that PD has returned.
	// Foreign is set if the request inspects or resolves the locks of another transaction.
	Txn     string `json:"txn,omitempty"`
	Foreign bool   `json:"foreign,omitempty"`
	// Keys and Ranges are the keys and the ranges [start, end) of the request.
	Keys   []string    `json:"keys,omitempty"`
	Ranges [][2]string `json:"ranges,omitempty"`
	// Writes holds the writes of a request that is sent. Reads holds the data of a reply.
	Writes []Pair `json:"writes,omitempty"`
	Reads  []Pair `json:"reads,omitempty"`
	// Locks is set if the request that is sent locks its keys for Txn.
	Locks bool `json:"locks,omitempty"`
	// Error is the error in a reply, or the reason why there was no reply.
	Error string `json:"error,omitempty"`
	// Outcome is set if the event shows the outcome of Txn.
	Outcome Outcome `json:"outcome,omitempty"`
	// Fault is the class of an injected fault, such as "reply-lost".
	Fault string `json:"fault,omitempty"`
	// Requested marks a split, merge, leader transfer or change of peers that a test or a client has asked for. It is
	// counted as a fault, but a picture shows only the [Cluster] event that follows it.
	Requested bool `json:"requested,omitempty"`
	// State is the state that begins with a [Cluster] event for Store, or with a [Hold] event for Task: "crashed", "hung",
	// "overloaded", "held" or "running".
	State string `json:"state,omitempty"`
	// Text describes the event. Detail lists the fields of a message, one per line, or has a failure's call stack, or
	// the file and line of the call that a fault has struck.
	Text   string `json:"text,omitempty"`
	Detail string `json:"detail,omitempty"`
	// Cycle is set in a [Failure] event if the transactions have no serial order. The First of each element is the Then of
	// the previous element.
	Cycle []Precedence `json:"cycle,omitempty"`
}

// Precedence says that one transaction must come before another in a serial order.
type Precedence struct {
	// First and Then are the start timestamps of the transactions, in the form of [Event].Txn.
	First string `json:"first"`
	Then  string `json:"then"`
	// Text says what Then has done to First, such as `overwrote its "a"`.
	Text string `json:"text"`
}

// Pair is a key with its value. Absent is set if a read found no value, or if a write deletes the key.
type Pair struct {
	Key    string `json:"key"`
	Value  string `json:"value,omitempty"`
	Absent bool   `json:"absent,omitempty"`

	// long has the bytes of a value that Value shortens, up to one more than maxCompared.
	long string
}

// Recorder receives the events of a run in order. It may keep them.
//
// Computing [Event].Detail is slow. A recorder that does not need it can add a method Brief() bool that returns true.
type Recorder interface {
	Record(Event)
}

// maxPrintable is the number of bytes of a key or value that an event keeps.
const maxPrintable = 256

// Printable returns a key or value as text, with Go's escapes for quotes and for bytes that cannot be printed. It
// replaces the bytes after the first 256 with "…".
func Printable(b []byte) string {
	quoted := strconv.Quote(string(b[:min(len(b), maxPrintable)]))
	if len(b) > maxPrintable {
		return quoted[1:len(quoted)-1] + "…"
	}
	return quoted[1 : len(quoted)-1]
}

// defaultClient is the name of a test's first client, which the trace omits after a task's name.
const defaultClient = "client"

// Sender returns the name of the event's task and client as the trace has it: "ada", "ada@shop", or "shop" for the
// background work of the client shop.
func (e Event) Sender() string {
	if e.Task == "" || e.Client == "" || e.Client == e.Task || strings.HasPrefix(e.Task, e.Client+"#") ||
		e.Client == defaultClient {
		return cmp.Or(e.Task, e.Client)
	}
	return e.Task + "@" + e.Client
}

// String returns the event's line in the trace, without a line break. It is empty for the events that the trace omits:
// a request to PD and a probe have a line only for their result.
func (e Event) String() string {
	if text := e.describe(); text != "" {
		return stamp(e.At) + text
	}
	return ""
}

// stamp returns the column of a trace line that has the time.
func stamp(at time.Duration) string { return fmt.Sprintf("t=%-12s ", at.Round(time.Microsecond)) }

func (e Event) describe() string {
	switch e.Kind {
	case Fault:
		return "!! " + e.describeFault()
	case Cluster:
		return "-- " + e.Text
	case Message, Hold:
		return "## " + e.Text
	case Failure:
		return "## FAILED " + strings.ReplaceAll(e.Text, "\n", " ")
	case Result:
		return fmt.Sprintf("%s ← outcome: %s", e.Sender(), e.Outcome)
	case Note:
		return e.Text
	default:
		return e.describeRequest()
	}
}

func (e Event) describeRequest() string {
	if strings.HasPrefix(e.Request, "q") {
		if e.Kind == Send || e.Kind == Arrive {
			return ""
		}
		return e.Sender() + " ← " + e.Text
	}
	switch e.Kind {
	case Send:
		return fmt.Sprintf("%s → %s %s", e.Sender(), e.Request, e.Text)
	case Arrive:
		return fmt.Sprintf("      s%d takes %s", e.Store, e.Request)
	case Wait:
		return fmt.Sprintf("      s%d lets %s wait for a lock", e.Store, e.Request)
	case Execute:
		return fmt.Sprintf("      s%d executes %s", e.Store, e.Request)
	default:
		return fmt.Sprintf("%s ← %s %s", e.Sender(), e.Request, e.Text)
	}
}

// describeFault names a fault and the request that it struck: `reply-lost: ada's Commit "a" to s1 (request 4)`.
func (e Event) describeFault() string {
	if e.Request == "" && e.Fault != "" && e.Text != "" {
		return e.Fault + ": " + e.Text
	}
	if e.Request == "" {
		return cmp.Or(e.Text, e.Fault)
	}
	words := append(quoteKeys(e.Keys), quoteRanges(e.Ranges)...)
	what := strings.Join(append([]string{e.Verb}, abridge(words, 3)...), " ")
	if e.PD {
		return fmt.Sprintf("%s: %s's %s to PD", e.Fault, e.Sender(), what)
	}
	line := fmt.Sprintf("%s: %s's %s to s%d (request %s) %s", e.Fault, e.Sender(), what, e.Store, e.Request, e.Text)
	return strings.TrimSuffix(line, " ")
}

func quoteKeys(keys []string) []string {
	quoted := make([]string, len(keys))
	for i, key := range keys {
		quoted[i] = `"` + key + `"`
	}
	return quoted
}

func quoteRanges(ranges [][2]string) []string {
	quoted := make([]string, len(ranges))
	for i, r := range ranges {
		quoted[i] = `["` + r[0] + `", "` + r[1] + `")`
	}
	return quoted
}

// abridge replaces the words after the first n with their count.
func abridge(words []string, n int) []string {
	if len(words) <= n {
		return words
	}
	return append(words[:n:n], fmt.Sprintf("and %d more", len(words)-n))
}

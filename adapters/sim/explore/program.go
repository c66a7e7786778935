package explore

import (
	"slices"

	"github.com/tikvx/tikvx/ports/enum"
)

// OpKind is the type of an operation.
type OpKind uint8

// The operations. One that locks keys, or begins a statement, makes its transaction pessimistic.
const (
	// Write puts a value derived from start_ts to every key, and commits. Without keys it only commits.
	Write OpKind = iota
	// Get reads each of the keys, one after the other.
	Get
	// BatchGet reads the keys at once.
	BatchGet
	// Lock locks the keys, and returns the values of the versions that it has locked.
	Lock
	// Share takes shared locks without values. A later exclusive lock or a write of such a key upgrades its lock.
	Share
	// Statement is short for BeginStatement, Get, Guard, EndStatement.
	Statement
	// Attempt is a Statement that locks the keys only in its first run. If they have changed, the retry does not lock
	// them.
	Attempt
	// Put and Delete change the write buffer, and send nothing.
	Put
	Delete
	// Guard locks the keys without returning their values.
	Guard
	// TryLock is a Lock that does not wait. The program continues if it fails.
	TryLock
	// LockIfExists is a Lock that leaves absent keys unlocked.
	LockIfExists
	// CheckExistence locks the keys, and returns which of them exist.
	CheckExistence
	// ShareValues is a Share that returns the values.
	ShareValues
	// BeginStatement begins a statement, which consists of the operations up to EndStatement or FailStatement. After
	// FailStatement it is undone, and the program continues. Statements do not nest, and do not commit.
	BeginStatement
	EndStatement
	FailStatement
	// FirstRun skips the next operation if the statement is being run again.
	FirstRun
	// PinPrimary prevents the transaction from abandoning its primary, as requesting the transaction's ID does.
	PinPrimary
	// Flush puts to the keys and flushes them as one generation of a pipelined transaction. Only Flush and Write may
	// follow it.
	Flush
	// Abort is a complete program: an operator reads the lock on a key, and aborts its transaction through the lock's
	// primary. It does nothing if the key is not locked.
	Abort
	// Advance moves the read timestamp to a new one, outside a statement.
	Advance
	// Timestamp gets a timestamp from the oracle. GuardAt and ShareAt are a Guard and a Share at the last such timestamp,
	// outside a statement.
	Timestamp
	GuardAt
	ShareAt
	// Touch adds a write buffer entry that is marked Unchanged for each of the keys that the transaction has not written.
	// The entry has the value that the program has last seen of the key, or is a deletion if it has seen none.
	Touch
	// Scan reads the range from the first to the last of the keys, or all keys if there are none. ScanFirst takes only
	// the first pair of that range, and ScanLast only the last.
	Scan
	ScanFirst
	ScanLast
	// InsertAndDelete inserts the keys that the transaction has not written, and deletes them again. The commit then
	// checks that they are absent, without locking them.
	InsertAndDelete
	// Reserve locks the keys without returning them to the program, as the retry of a serializable transaction does.
	// Only a Reserve of other keys may precede it.
	Reserve
)

// String implements [fmt.Stringer].
func (k OpKind) String() string {
	return enum.Name(k, "OpKind", []string{
		Write: "write", Get: "get", BatchGet: "batch get", Lock: "lock", Share: "share", Statement: "statement",
		Attempt: "attempt", Put: "put", Delete: "delete", Guard: "guard", TryLock: "try lock",
		LockIfExists: "lock if exists", CheckExistence: "check existence", ShareValues: "share values",
		BeginStatement: "begin statement", EndStatement: "end statement", FailStatement: "fail statement",
		FirstRun: "first run", PinPrimary: "pin primary", Flush: "flush", Abort: "abort", Advance: "advance",
		Timestamp: "timestamp", GuardAt: "guard at", ShareAt: "share at", Touch: "touch", Scan: "scan",
		ScanFirst: "scan first", ScanLast: "scan last", InsertAndDelete: "insert and delete", Reserve: "reserve",
	})
}

// Op is one operation of a program.
type Op struct {
	Kind OpKind
	Keys []string
}

// Program describes a client: it begins a transaction and performs the operations in order. At most one operation is a
// Write, which must be the last operation of a pessimistic transaction. Without a Write the transaction is rolled back.
type Program struct {
	// Name labels the program in transcripts. It may be empty, and need not be unique.
	Name string
	Ops  []Op
	// Fast enables one-phase commit and async commit (core/txn.Params).
	Fast bool
	// Kept runs a background heartbeat for the locks that are acquired before the commit.
	Kept bool
	// Causal lets a Fast commit skip its timestamp request to the oracle.
	Causal bool
	// Pessimistic makes the transaction pessimistic even if no operation locks.
	Pessimistic bool
	// GoesOn gives each call its own context and deadline, and makes the program ignore errors and not wait for locks to
	// be released. Otherwise the first failed call ends the transaction.
	GoesOn bool
	// Value is the value that the program writes, if not empty. With [StoredValue] it rewrites keys with equal bytes.
	Value string
	// Bounds, if not 0, makes the commit ask for a bound on its timestamp. The program accepts the timestamp in question,
	// and no higher one, this many times. Then it refuses.
	Bounds int
	// CommitWithin limits the time from start_ts to commit_ts, so that the transaction cannot commit once the oracle's
	// time has advanced, as it does with [Expire].
	CommitWithin bool
	// Expires makes the program depend on data that expires when the oracle's time advances. The transaction can then
	// neither commit nor validate its reads.
	Expires bool
	// Serializable makes the commit validate the reads, which must then match the data at its commit_ts. Such a program
	// has no Flush, Advance, GuardAt or ShareAt.
	Serializable bool
	// BlockReaders writes pessimistic and two-phase locks that readers cannot push.
	BlockReaders bool
	// restartable lets the commit abort once readers have starved it, as a commit of Update does.
	restartable bool
	// shared makes the commit that of a batch, which fails at a live lock, and may become overdue at any step.
	shared bool
	// conflictKey is the key on which an earlier run of a serializable program has failed, or "".
	conflictKey string
}

// expand returns the program with Statement and Attempt expanded, and with the keys of each request sorted.
func (p *Program) expand() Program {
	full := *p
	full.Ops = nil
	for _, op := range p.Ops {
		op.Keys = slices.Clone(op.Keys)
		if op.Kind != Get {
			op.Keys = sortedSet(op.Keys)
		}
		ops := []Op{op}
		if op.Kind == Statement || op.Kind == Attempt {
			ops = []Op{{Kind: BeginStatement}, {Get, op.Keys}, {Guard, op.Keys}, {Kind: EndStatement}}
		}
		if op.Kind == Attempt {
			ops = slices.Insert(ops, 2, Op{Kind: FirstRun})
		}
		full.Ops = append(full.Ops, ops...)
	}
	full.Pessimistic = p.Pessimistic || slices.ContainsFunc(full.Ops, func(op Op) bool {
		_, locks := op.Kind.lockOptions()
		return locks || op.Kind == BeginStatement || op.Kind == PinPrimary || op.Kind == Advance || op.Kind == Reserve
	})
	return full
}

// sortedSet returns a sorted copy of keys without duplicates.
func sortedSet(keys []string) []string { return slices.Compact(slices.Sorted(slices.Values(keys))) }

// forbidsPushes reports whether the program's pessimistic locks have no min_commit_ts.
func (p *Program) forbidsPushes() bool { return p.Serializable || p.BlockReaders }

// aborts reports whether the program is an operator's.
func (p *Program) aborts() bool { return len(p.Ops) > 0 && p.Ops[0].Kind == Abort }

func (op Op) endsStatement() bool { return op.Kind == EndStatement || op.Kind == FailStatement }

func (p *Program) hasTimeLimit() bool { return p.CommitWithin || p.Expires }

package explore

import "slices"

// OpKind is what an operation does.
type OpKind uint8

// The operations. One that locks keys, or begins a statement, makes its transaction pessimistic.
const (
	// Write puts to every key a value made of the transaction's start, and commits. Without keys it only commits.
	Write OpKind = iota
	// Get reads each of the keys, one after the other.
	Get
	// BatchGet reads the keys at once.
	BatchGet
	// Lock locks the keys, and returns the values of the versions that it has locked.
	Lock
	// Share takes shared locks without values. The transaction must hold another lock, or have written a key.
	Share
	// Statement is short for BeginStatement, Get, Guard, EndStatement.
	Statement
	// Attempt is a Statement that locks the keys in its first run only: it does without them if they have changed.
	Attempt
	// Put and Delete change the write buffer, and send nothing.
	Put
	Delete
	// Guard locks the keys without returning their values.
	Guard
	// TryLock is a Lock that does not wait. The program goes on if it fails.
	TryLock
	// LockIfExists is a Lock that leaves absent keys unlocked.
	LockIfExists
	// CheckExistence locks the keys, and returns which of them exist.
	CheckExistence
	// ShareValues is a Share that returns the values.
	ShareValues
	// BeginStatement begins a statement, which consists of the operations up to EndStatement or FailStatement. After
	// FailStatement it is undone, and the program goes on. Statements do not nest, and do not commit.
	BeginStatement
	EndStatement
	FailStatement
	// FirstRun skips the next operation if the statement is being run again.
	FirstRun
	// PinPrimary keeps the primary from being given up, as asking for the transaction's ID does.
	PinPrimary
	// Flush puts to the keys and flushes them as one generation of a pipelined transaction. Only Flush and Write may
	// follow it.
	Flush
	// Abort is a whole program: an operator looks at the lock on a key, and aborts its transaction through the primary
	// that the lock names. Without a lock it does nothing.
	Abort
)

// Op is one operation of a program.
type Op struct {
	Kind OpKind
	Keys []string
}

// Program is what a client does: it begins a transaction, then performs the operations one after the other. At most one
// operation is a Write, and it is the last one of a pessimistic transaction. Without one the transaction is rolled
// back.
type Program struct {
	Name string
	Ops  []Op
	// Fast lets the prewrites commit the transaction where they can (core/txn.Params).
	Fast bool
	// Kept: the locks that are taken before the commit are kept alive meanwhile.
	Kept bool
	// Causal spares a Fast commit its timestamp from the oracle.
	Causal bool
	// Pessimistic makes the transaction pessimistic even if no operation locks.
	Pessimistic bool
	// GoesOn: every call has a context and a deadline of its own, and the program ignores errors. It does not wait for
	// the release of locks either. Otherwise the first call that fails ends the transaction.
	GoesOn bool
	// Value is what the program writes, if not empty. With [StoredValue] it rewrites keys with equal bytes.
	Value string
}

// expand returns the program without abbreviations, and with the keys of each request in order.
func (p *Program) expand() Program {
	full := *p
	full.Ops = nil
	for _, op := range p.Ops {
		if op.Kind != Get {
			op.Keys = slices.Compact(slices.Sorted(slices.Values(op.Keys)))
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
		return locks || op.Kind == BeginStatement || op.Kind == PinPrimary
	})
	return full
}

// aborts reports whether the program is that of an operator.
func (p *Program) aborts() bool { return len(p.Ops) > 0 && p.Ops[0].Kind == Abort }

func (op Op) endsStatement() bool { return op.Kind == EndStatement || op.Kind == FailStatement }

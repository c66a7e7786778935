package wire

// A lock can contain locks: the shared locks of a key are sent as one lock with a list of members. kvproto's generated
// code unmarshals such lists recursively, so a deeply nested message would overflow the stack and crash the process.
// Messages that can contain locks are therefore unmarshalled by [unmarshalNested], which checks the depth first.

// nestingKind identifies a message type that can contain locks.
type nestingKind uint8

const (
	// nestedNone stands for all messages that cannot contain locks.
	nestedNone nestingKind = iota
	nestedLock
	nestedMismatch
	nestedKeyError
	nestedPair
	// nestedLocks is the reply to CheckSecondaryLocks or to ScanLock.
	nestedLocks
	nestedStatus
	nestedFlushed
	nestedLocked
	nestedSplit
	nestedPairsToPut
)

// nestedField is a message field, possibly repeated, whose type can contain locks.
type nestedField struct {
	field uint32
	kind  nestingKind
}

// nestedFields lists, for each message type, the fields that can contain locks (kvrpcpb.proto).
var nestedFields = [...][]nestedField{
	nestedLock:       {{12, nestedLock}},
	nestedMismatch:   {{1, nestedLock}},
	nestedKeyError:   {{1, nestedLock}, {11, nestedMismatch}},
	nestedPair:       {{1, nestedKeyError}},
	nestedLocks:      {{2, nestedKeyError}, {3, nestedLock}},
	nestedStatus:     {{2, nestedKeyError}, {6, nestedLock}},
	nestedFlushed:    {{2, nestedKeyError}, {3, nestedPair}},
	nestedLocked:     {{2, nestedKeyError}},
	nestedSplit:      {{100, nestedKeyError}},
	nestedPairsToPut: {{2, nestedPair}},
}

// maxNesting limits the nesting depth of submessages. TiKV's replies reach a depth of six, through a pair, a key error,
// a primary mismatch, a lock and one level of shared locks.
const maxNesting = 8

// unmarshalNested unmarshals a message of a type that may contain locks. It returns false if the message is malformed
// or nested too deeply.
func unmarshalNested(m message, kind nestingKind, body []byte) bool {
	return (kind == nestedNone || nestsWithin(kind, body, maxNesting)) && m.Unmarshal(body) == nil
}

// nestsWithin reports whether the locks in a message are at most depth levels below it. It returns false for a message
// that this package cannot parse, because the generated code might parse it differently.
func nestsWithin(kind nestingKind, body []byte, depth int) bool {
	var f field
	var ok bool
	for len(body) > 0 {
		if body, ok = f.next(body); !ok {
			return false
		}
		for _, p := range nestedFields[kind] {
			if f.is(p.field) && (depth == 0 || !nestsWithin(p.kind, f.bytes, depth-1)) {
				return false
			}
		}
	}
	return true
}

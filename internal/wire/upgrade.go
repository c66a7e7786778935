package wire

import (
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/tikvx/tikvx/ports"
)

// The pinned kvproto lacks the fields for upgrades of shared locks, so this file writes and reads them.

// Field numbers of the flag in kvrpcpb.PessimisticLockRequest, of the errors in kvrpcpb.KeyError, of the entries in
// kvrpcpb.GetLockWaitInfoResponse, and of the mode in deadlock.WaitForEntry.
const (
	fieldUpgrade         = 15
	fieldUpgradeConflict = 13
	fieldSharedLockLost  = 14
	fieldWaits           = 3
	fieldLockMode        = 7
)

// Field numbers in kvrpcpb.LockUpgradeConflict. kvrpcpb.SharedLockLost has the first two.
const (
	fieldUpgradeKey     = 1
	fieldUpgradeStartTS = 2
	fieldUpgradeOwner   = 3
	fieldUpgradeReason  = 4
)

// The values of kvrpcpb.LockUpgradeConflict.Reason.
const (
	reasonDuplicateInFlight = 1
	reasonSecondUpgrader    = 2
)

// encoded is a message that is already encoded.
type encoded []byte

func (m encoded) Size() int { return len(m) }

func (m encoded) MarshalToSizedBuffer(dst []byte) (int, error) { return copy(dst, m), nil }

func (encoded) Unmarshal([]byte) error { return malformed("message") }

// withUpgrade returns a lock request with the flag of an upgrade.
func withUpgrade(m *kvrpcpb.PessimisticLockRequest) message {
	return encoded(appendNumber(appendMessage(nil, m), fieldUpgrade, 1))
}

// decodeLockRequest is the codec.decodeRequest of a lock request.
func decodeLockRequest(body []byte) (*kvrpcpb.Context, ports.Request, error) {
	return requestFrom(func(m *kvrpcpb.PessimisticLockRequest) ports.Request {
		r := pessimisticLockFromProto(m)
		r.Upgrade = varintField(body, fieldUpgrade) != 0
		return r
	})(body)
}

// withUpgradeErrors returns the reply to a lock request with the errors of upgrades, for which m has empty key errors.
func withUpgradeErrors(m *kvrpcpb.PessimisticLockResponse, errs []ports.KeyError) message {
	if len(errs) == 0 {
		return m
	}
	return extendEntries(m, fieldError, func(i int) []byte { return encodeUpgradeError(&errs[i]) })
}

// encodeUpgradeError returns the field of a kvrpcpb.KeyError for the error of an upgrade, and nil for any other error.
func encodeUpgradeError(k *ports.KeyError) []byte {
	var reason uint64
	switch k.Kind {
	case ports.KeyUpgradeInFlight:
		reason = reasonDuplicateInFlight
	case ports.KeySecondUpgrader:
		reason = reasonSecondUpgrader
	case ports.KeySharedLockLost:
	default:
		return nil
	}
	fields := appendNumber(appendBytes(nil, fieldUpgradeKey, k.Key), fieldUpgradeStartTS, uint64(k.StartTS))
	if k.Kind == ports.KeySharedLockLost {
		return appendBytes(nil, fieldSharedLockLost, fields)
	}
	fields = appendNumber(fields, fieldUpgradeOwner, uint64(k.LockTS))
	return appendBytes(nil, fieldUpgradeConflict, appendNumber(fields, fieldUpgradeReason, reason))
}

// readUpgradeErrors replaces each error of an unknown kind that the encoded reply has as the error of an upgrade. A
// conflict with an unknown reason stays unknown.
func readUpgradeErrors(errs []ports.KeyError, reply []byte) {
	eachEntry(reply, fieldError, len(errs), func(i int, keyError []byte) {
		if errs[i].Kind != ports.KeyErrorOther {
			return
		}
		var k ports.KeyError
		fields := submessage(keyError, fieldUpgradeConflict)
		switch lost := submessage(keyError, fieldSharedLockLost); {
		case lost != nil:
			k.Kind = ports.KeySharedLockLost
			fields = lost
		case varintField(fields, fieldUpgradeReason) == reasonDuplicateInFlight:
			k.Kind = ports.KeyUpgradeInFlight
		case varintField(fields, fieldUpgradeReason) == reasonSecondUpgrader:
			k.Kind = ports.KeySecondUpgrader
		default:
			return
		}
		k.Key = slices.Clone(submessage(fields, fieldUpgradeKey))
		k.StartTS = ports.Timestamp(varintField(fields, fieldUpgradeStartTS))
		k.LockTS = ports.Timestamp(varintField(fields, fieldUpgradeOwner))
		errs[i] = k
	})
}

// withLockModes returns a list of lock waits with their modes.
func withLockModes(m *kvrpcpb.GetLockWaitInfoResponse, waits []ports.WaitFor) message {
	return extendEntries(m, fieldWaits, func(i int) []byte {
		return appendNumber(nil, fieldLockMode, uint64(waits[i].Mode))
	})
}

// readLockModes sets the modes of the waits that were decoded from an encoded reply.
func readLockModes(waits []ports.WaitFor, reply []byte) {
	eachEntry(reply, fieldWaits, len(waits), func(i int, wait []byte) {
		if mode := varintField(wait, fieldLockMode); mode <= uint64(ports.LockModeUpgrade) {
			waits[i].Mode = ports.LockMode(mode)
		}
	})
}

// extendEntries encodes m, and adds the encoded fields(i) to the i-th entry of its repeated field with that number.
func extendEntries(m message, number uint32, fields func(i int) []byte) encoded {
	var dst []byte
	var f field
	for body, i := appendMessage(nil, m), 0; len(body) > 0; {
		rest, _ := f.next(body)
		if f.is(number) {
			dst = appendBytes(dst, number, slices.Concat(f.bytes, fields(i)))
			i++
		} else {
			dst = append(dst, body[:len(body)-len(rest)]...)
		}
		body = rest
	}
	return dst
}

// eachEntry calls visit with the first n entries of a repeated field. It stops at a malformed field.
func eachEntry(body []byte, number uint32, n int, visit func(i int, entry []byte)) {
	var f field
	for i, ok := 0, true; i < n && len(body) > 0; {
		if body, ok = f.next(body); ok && f.is(number) {
			visit(i, f.bytes)
			i++
		}
	}
}

// varintField returns the value of a varint field of an encoded message, or 0 if there is none.
func varintField(body []byte, number uint32) (value uint64) {
	var f field
	for ok := true; len(body) > 0; {
		if body, ok = f.next(body); ok && f.number == number && f.kind == typeVarint {
			value = f.value
		}
	}
	return value
}

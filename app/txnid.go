package app

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/ports"
)

// TxnID names a transaction for the whole cluster, also after its process has ended.
type TxnID struct {
	StartTS ports.Timestamp
	// Primary is the key that decides whether the transaction is committed.
	Primary []byte
	// Keyspace is the name of the keyspace that the transaction is in, empty if its client has none. Only clients of
	// this keyspace can ask for the outcome.
	Keyspace string
}

// String returns the ID as text for logs and files: the timestamp, the key in hex, and the keyspace if there is one.
func (id TxnID) String() string {
	text := strconv.FormatUint(uint64(id.StartTS), 10) + "-" + hex.EncodeToString(id.Primary)
	if id.Keyspace != "" {
		text += "-" + id.Keyspace
	}
	return text
}

// ParseTxnID reads what [TxnID.String] has returned.
func ParseTxnID(text string) (TxnID, error) {
	start, rest, _ := strings.Cut(text, "-")
	primary, keyspace, _ := strings.Cut(rest, "-")
	ts, err := strconv.ParseUint(start, 10, 64)
	key, malformed := hex.DecodeString(primary)
	if err != nil || malformed != nil || ts == 0 || len(key) == 0 {
		return TxnID{}, undecided(misuse("parse transaction id", "text", "not a timestamp, a hyphen and a key in hex"))
	}
	return TxnID{StartTS: ports.Timestamp(ts), Primary: key, Keyspace: keyspace}, nil
}

// TxnIDOf returns the transaction of an error whose outcome is [Unknown], for
// [Client.ResolveOutcome]; false for other errors.
func TxnIDOf(err error) (TxnID, bool) {
	var e *Error
	if !errors.As(err, &e) || e.primary == nil || e.Outcome != Unknown {
		return TxnID{}, false
	}
	return TxnID{StartTS: e.StartTS, Primary: bytes.Clone(e.primary), Keyspace: e.keyspace}, true
}

// idOf returns the ID of a transaction of the client.
func (c *Client) idOf(start ports.Timestamp, primary []byte) TxnID {
	return TxnID{StartTS: start, Primary: bytes.Clone(primary), Keyspace: c.space()}
}

// space returns the name of the keyspace that the client is confined to, or nothing.
func (c *Client) space() string {
	if c.keyspace == nil {
		return ""
	}
	return c.keyspace.Name
}

// checkSpace refuses what is about keys of another keyspace.
func (c *Client) checkSpace(op, argument, of string) error {
	if of == c.space() {
		return nil
	}
	if of == "" {
		return misuse(op, argument, "it is of a client without a keyspace")
	}
	return misuse(op, argument, "it is of the keyspace "+strconv.Quote(of))
}

// ID returns the name of the transaction, under which any process can ask for its outcome once
// it has been committed: see [Client.ResolveOutcome]. A program that writes it down before the
// commit learns after a crash what became of the transaction. Something must have been written
// before, or locked in a [Pessimistic] transaction, or the call is [ErrMisuse].
func (t *Txn) ID() (TxnID, error) {
	const op = "transaction id"
	if err := t.enter(op); err != nil {
		return TxnID{}, err
	}
	defer t.gate.leaveWrite()
	primary := query(t.locks, (*pessimistic.Session).PinPrimary)
	switch {
	case t.pipe != nil:
		return t.pipe.txnID(op)
	case primary != nil:
	case t.locks != nil:
		return TxnID{}, misuse(op, "transaction", "nothing is locked yet")
	case t.commitChecks().primary != nil:
		primary = t.checks.primary
	default:
		if primary = pessimistic.FirstWritten(&t.buffer); primary == nil {
			return TxnID{}, misuse(op, "transaction", "nothing is written yet")
		}
		t.checks.pin(primary)
	}
	return t.snapshot.client.idOf(t.start, primary), nil
}

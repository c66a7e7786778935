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

// TxnID identifies a transaction in the whole cluster, even after its process has exited.
type TxnID struct {
	StartTS ports.Timestamp
	// Primary is the transaction's primary key, whose state determines whether the transaction is committed.
	Primary []byte
	// Keyspace is the name of the transaction's keyspace, or empty if its client has none. Only clients of this keyspace
	// can query the outcome.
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

// ParseTxnID parses the text that [TxnID.String] returns.
func ParseTxnID(text string) (TxnID, error) {
	start, rest, _ := strings.Cut(text, "-")
	primary, keyspace, _ := strings.Cut(rest, "-")
	ts, err := strconv.ParseUint(start, 10, 64)
	key, hexErr := hex.DecodeString(primary)
	if err != nil || hexErr != nil || ts == 0 || len(key) == 0 {
		e := misuse("parse transaction id", "text", "not a timestamp, a hyphen and a key in hex")
		return TxnID{}, withUnknownOutcome(e)
	}
	return TxnID{StartTS: ports.Timestamp(ts), Primary: key, Keyspace: keyspace}, nil
}

// TxnIDOf returns the ID of the transaction behind an error whose outcome is [Unknown], for use with
// [Client.ResolveOutcome]. It returns false for other errors.
func TxnIDOf(err error) (TxnID, bool) {
	var e *Error
	if !errors.As(err, &e) || e.primary == nil || e.Outcome != Unknown {
		return TxnID{}, false
	}
	return TxnID{StartTS: e.StartTS, Primary: bytes.Clone(e.primary), Keyspace: e.keyspace}, true
}

// newTxnID returns the ID of a transaction in the client's keyspace.
func (c *Client) newTxnID(startTS ports.Timestamp, primary []byte) TxnID {
	return TxnID{StartTS: startTS, Primary: bytes.Clone(primary), Keyspace: c.space()}
}

// space returns the name of the client's keyspace, or "" if it has none.
func (c *Client) space() string {
	if c.keyspace == nil {
		return ""
	}
	return c.keyspace.Name
}

// checkSameKeyspace rejects an argument that belongs to a keyspace other than the client's.
func (c *Client) checkSameKeyspace(op, argument, keyspace string) error {
	if keyspace == c.space() {
		return nil
	}
	if keyspace == "" {
		return misuse(op, argument, "it is of a client without a keyspace")
	}
	return misuse(op, argument, "it is of the keyspace "+strconv.Quote(keyspace))
}

// ID returns the transaction's ID, with which any process can query the outcome of its commit: see
// [Client.ResolveOutcome]. An application that persists the ID before the commit can determine the outcome after a
// crash. ID fails with [ErrMisuse] unless the transaction has written a key or, if it is [Pessimistic], has locked a
// key.
func (t *Txn) ID() (TxnID, error) {
	const op = "transaction id"
	if err := t.enterWrite(op); err != nil {
		return TxnID{}, err
	}
	defer t.guard.leaveWrite()
	primary := withSession(t.locks, (*pessimistic.Session).PinPrimary)
	switch {
	case t.flusher != nil:
		return t.flusher.txnID(op)
	case primary != nil:
	case t.locks != nil:
		return TxnID{}, misuse(op, "transaction", "nothing is locked yet")
	case t.ensureChecks().primary != nil:
		primary = t.checks.primary
	default:
		if primary = pessimistic.FirstWritten(&t.buffer); primary == nil {
			return TxnID{}, misuse(op, "transaction", "nothing is written yet")
		}
		t.checks.pinPrimary(primary)
	}
	return t.snapshot.client.newTxnID(t.startTS, primary), nil
}

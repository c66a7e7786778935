// Package wire converts between the types of ports and TiKV's protocol. The transport encodes requests and decodes
// replies; the simulator's server decodes requests and encodes replies. Both use the frames of the BatchCommands
// stream.
//
// Each command has a codec, which converts its requests and replies in both directions.
//
// An [Encoder] fills reusable kvproto messages and marshals them with kvproto's generated code. A [Decoder] parses
// replies field by field, without kvproto messages: values alias the received bytes, and fields that the client does
// not use, such as execution details, are skipped. Rare parts, such as region errors and key errors, are decoded by the
// generated code. A property test checks that both ways of decoding agree.
//
// Malformed input never causes a panic: functions that cannot decode it return [ErrMalformed].
package wire

import (
	"errors"
	"fmt"
)

// ErrMalformed reports bytes that do not conform to the protocol.
var ErrMalformed = errors.New("malformed message")

func malformed(what string) error { return fmt.Errorf("%w: %s", ErrMalformed, what) }

package wire

import (
	"encoding/binary"

	"github.com/tikvx/tikvx/ports"
)

// Fields of BatchCommandsRequest and BatchCommandsResponse.
const (
	fieldCommands = 1
	fieldIDs      = 2
	fieldFeedback = 4
	// fieldEmpty is the field of the Empty command, to which a server responds at once.
	fieldEmpty = 255
)

// AppendCommand appends one request or reply to a BatchCommands frame. A frame consists of all its commands followed by
// their IDs, which [AppendIDs] appends. If BatchCommands does not support the verb, AppendCommand appends a command
// without fields, which is how TiKV responds to an unknown command.
func AppendCommand(dst []byte, verb ports.Verb, body []byte) []byte {
	number := verb.Command().Batch
	if number == 0 {
		return append(appendTag(dst, fieldCommands, typeBytes), 0)
	}
	inner := uvarintLen(uint64(number)<<3|typeBytes) + uvarintLen(uint64(len(body))) + len(body)
	dst = binary.AppendUvarint(appendTag(dst, fieldCommands, typeBytes), uint64(inner))
	return appendBytes(dst, number, body)
}

// AppendEmpty appends an Empty command. A server responds to it at once, even while it executes other requests.
func AppendEmpty(dst []byte) []byte {
	dst = append(appendTag(dst, fieldCommands, typeBytes), 3)
	return append(appendTag(dst, fieldEmpty, typeBytes), 0)
}

// AppendIDs completes a frame with the ids of its commands, in the same order.
func AppendIDs(dst []byte, ids []uint64) []byte {
	n := 0
	for _, id := range ids {
		n += uvarintLen(id)
	}
	dst = binary.AppendUvarint(appendTag(dst, fieldIDs, typeBytes), uint64(n))
	for _, id := range ids {
		dst = binary.AppendUvarint(dst, id)
	}
	return dst
}

// Command is one command of a received frame. Its body aliases the memory of the frame.
type Command struct {
	ID uint64
	// Known is false if this package has no verb for the command.
	Known bool
	Verb  ports.Verb
	// Field is the field number of a command that is not Known. It is 0 for known and for empty commands.
	Field uint32
	Body  []byte
}

// Empty reports whether the command has no field at all. Servers respond in this way to unknown commands.
func (c *Command) Empty() bool { return !c.Known && c.Body == nil }

// Frame is a received BatchCommands message. It aliases the parsed bytes until the next call of Forget or Parse. Parse
// reuses the Frame's memory.
type Frame struct {
	Commands []Command
	// Feedback is the store's health feedback, or nil if the frame has none.
	Feedback *HealthFeedback
}

// maxKeptCommands is the maximum capacity of a command list that a Frame keeps for reuse.
const maxKeptCommands = 1024

// Forget removes all references to the parsed bytes.
func (fr *Frame) Forget() {
	clear(fr.Commands)
	if fr.Commands = fr.Commands[:0]; cap(fr.Commands) > maxKeptCommands {
		fr.Commands = nil
	}
	fr.Feedback = nil
}

// Parse parses a frame of requests or of replies. The error is [ErrMalformed].
func (fr *Frame) Parse(b []byte) error {
	fr.Forget()
	ids := 0
	var f field
	var ok bool
	for len(b) > 0 {
		if b, ok = f.next(b); !ok {
			return malformed("frame")
		}
		switch {
		case f.is(fieldCommands):
			c, err := parseCommand(f.bytes)
			if err != nil {
				return err
			}
			fr.Commands = append(fr.Commands, c)
		case f.is(fieldIDs):
			for list := f.bytes; len(list) > 0; {
				id, n := binary.Uvarint(list)
				if n <= 0 || !fr.setID(&ids, id) {
					return malformed("request ids of a frame")
				}
				list = list[n:]
			}
		case f.number == fieldIDs && f.kind == typeVarint:
			if !fr.setID(&ids, f.value) {
				return malformed("request ids of a frame")
			}
		case f.is(fieldFeedback):
			fr.Feedback = new(HealthFeedback)
			if !fr.Feedback.decode(f.bytes) {
				return malformed("health feedback")
			}
		case f.number <= fieldIDs:
			return malformed("frame")
		}
	}
	if ids != len(fr.Commands) {
		return malformed("request ids of a frame")
	}
	return nil
}

// setID sets the id of the next command. Commands precede their ids, because encoders write fields in the order of
// their numbers.
func (fr *Frame) setID(ids *int, id uint64) bool {
	if *ids >= len(fr.Commands) {
		return false
	}
	fr.Commands[*ids].ID = id
	*ids++
	return true
}

// Leads reports whether the first command fills at least half of a frame. length is the frame's total length, and b is
// a prefix of the frame.
func Leads(b []byte, length int) bool {
	if len(b) == 0 || b[0] != fieldCommands<<3|typeBytes {
		return false
	}
	size, n := binary.Uvarint(b[1:])
	return n > 0 && size >= uint64(length+1)/2
}

// parseCommand parses a command, which has a single field.
func parseCommand(b []byte) (Command, error) {
	var c Command
	var f field
	var ok bool
	for len(b) > 0 {
		if b, ok = f.next(b); !ok {
			return c, malformed("command")
		}
		if f.kind != typeBytes {
			continue
		}
		c = Command{Body: f.bytes}
		if c.Verb, c.Known = verbOfField(f.number); !c.Known {
			c.Field = f.number
		}
	}
	return c, nil
}

package dumpfile

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
)

const (
	// memberStart begins each gzip member of rows that tikvx writes: such a member has neither a name nor a time.
	memberStart = "\x1f\x8b\x08\x00\x00\x00\x00\x00"
	// maxMember limits the size and the text of a member that a worker inflates.
	maxMember = 4 << 20
	// minMember is the least text of a member that a worker inflates.
	minMember = 4 << 10
)

// Unzip reads what a [gzip.Reader] reads, but inflates the members of a large file concurrently. For that it reads
// far ahead, which would delay the text of a pipe.
//
// A member does not state its length, so Unzip guesses that it ends at the next memberStart. It uses a guess only if
// the previous member has ended where the guess begins, and the guess is exactly one intact member. It does not guess
// beyond a member that is too large or too small until it has read that member.
type Unzip struct {
	members readAhead[gzip.Reader]
	// readsAhead is false if there are no workers. members is then unused.
	readsAhead bool
	// If isSerial is set, serial reads the current member from zipped. Otherwise text is the rest of that member.
	isSerial bool
	serial   gzip.Reader
	zipped   *bufio.Reader
	text     []byte
	err      error
}

// noMemberError is the error of package gzip for bytes that follow an intact member, and do not begin another one.
type noMemberError struct{ error }

// Unwrap returns the error of package gzip.
func (e noMemberError) Unwrap() error { return e.error }

// Reset begins to read a file, and fails as [gzip.Reader.Reset] does. If workers is nil, u does not read ahead.
func (u *Unzip) Reset(file io.Reader, workers *Workers) error {
	u.readsAhead = workers != nil
	if u.readsAhead {
		u.members.reset(file, framing[gzip.Reader]{
			marker: []byte(memberStart), minSize: 1, maxSize: maxMember,
			decodedSize: statedSize, minDecoded: minMember, decode: inflate,
		}, workers)
		file = &u.members
	}
	if u.zipped == nil {
		u.zipped = bufio.NewReader(nil)
	}
	u.zipped.Reset(file)
	u.text = nil
	u.err = u.beginSerial()
	return u.err
}

// Read implements [io.Reader].
func (u *Unzip) Read(p []byte) (n int, _ error) {
	for n == 0 && len(p) > 0 && u.err == nil {
		switch {
		case u.isSerial:
			n, u.err = u.serial.Read(p)
			if u.err == io.EOF {
				u.isSerial, u.err = false, nil
			}
		case len(u.text) > 0:
			n = copy(p, u.text)
			u.text = u.text[n:]
		default:
			u.err = u.nextMember()
		}
	}
	return n, u.err
}

// nextMember begins the next member, or returns io.EOF at the end of the file.
func (u *Unzip) nextMember() error {
	if u.readsAhead && u.zipped.Buffered() == 0 && u.members.peek() != nil {
		u.text = u.members.pop().decoded
		return nil
	}
	if _, err := u.zipped.Peek(1); err != nil {
		return err
	}
	err := u.beginSerial()
	if errors.Is(err, gzip.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
		return noMemberError{err}
	}
	return err
}

// beginSerial reads the header of the member that begins at the next byte.
func (u *Unzip) beginSerial() error {
	u.isSerial = true
	err := u.serial.Reset(u.zipped)
	u.serial.Multistream(false)
	return err
}

// statedSize returns the size of a member's text, which its last four bytes state.
func statedSize(member []byte) (int, bool) {
	if len(member) < 4 {
		return 0, false
	}
	size := binary.LittleEndian.Uint32(member[len(member)-4:])
	return int(size), size <= maxMember
}

// inflate reports whether a piece is exactly one intact member.
func inflate(member *piece[gzip.Reader]) bool {
	z, zipped := &member.state, bytes.NewReader(member.raw)
	if z.Reset(zipped) != nil {
		return false
	}
	z.Multistream(false)
	if _, err := io.ReadFull(z, member.decoded); err != nil {
		return false
	}
	n, err := z.Read(make([]byte, 1)) // at the end of the text, this verifies gzip's checksum
	return n == 0 && err == io.EOF && zipped.Len() == 0
}

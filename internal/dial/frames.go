package dial

// Frames tracks the frame boundaries in one direction of an HTTP/2 connection (RFC 9113).
type Frames struct {
	// Type and Stream are the frame type and the stream ID in the last complete frame header.
	Type   byte
	Stream uint32

	// header contains the first headerLen bytes of the next frame's header. payloadLeft is the number of bytes that remain
	// of the current frame's payload.
	header      [headerLength]byte
	headerLen   int
	payloadLeft int
}

// HTTP/2 frame types.
const (
	DataFrame   = 0
	pingFrame   = 6
	goAwayFrame = 7
)

// headerLength is the length of a frame's header: payload length, type, flags and stream.
const headerLength = 9

// Next parses a prefix of b, which must not be empty, and returns the prefix's length. The prefix is part of the
// current frame's payload if payload is true, and part of the next header otherwise.
func (f *Frames) Next(b []byte) (n int, payload bool) {
	if f.payloadLeft > 0 {
		n = min(f.payloadLeft, len(b))
		f.payloadLeft -= n
		return n, true
	}
	n = copy(f.header[f.headerLen:], b)
	f.headerLen += n
	if f.headerLen == headerLength {
		h := &f.header
		f.headerLen, f.payloadLeft = 0, int(h[0])<<16|int(h[1])<<8|int(h[2])
		f.Type, f.Stream = h[3], uint32(h[5]&0x7F)<<24|uint32(h[6])<<16|uint32(h[7])<<8|uint32(h[8])
	}
	return n, false
}

// IsGoAway reports whether the last complete frame header is that of a GOAWAY.
func (f *Frames) IsGoAway() bool { return f.Type == goAwayFrame }

// atBoundary reports whether the last frame is complete and the next frame has not started.
func (f *Frames) atBoundary() bool { return f.headerLen == 0 && f.payloadLeft == 0 }

package dial

import (
	"bytes"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// recordingConn is a connection that records the written bytes and their times.
type recordingConn struct {
	net.Conn
	start time.Time
	data  []byte
	at    []time.Duration // the write time of each byte
}

func (w *recordingConn) Write(b []byte) (int, error) {
	for range b {
		w.at = append(w.at, time.Since(w.start))
	}
	w.data = append(w.data, b...)
	return len(b), nil
}

func (w *recordingConn) Close() error { return nil }

func frame(kind, flags byte, payload []byte) []byte {
	n := len(payload)
	return append([]byte{byte(n >> 16), byte(n >> 8), byte(n), kind, flags, 0, 0, 0, 0}, payload...)
}

// TestPingRepliesAreDelayed writes data frames in pieces, with ping acknowledgements between the frames. Data frames
// must arrive intact and without delay. Each acknowledgement must arrive exactly once, delayed, at a frame boundary.
// The data payloads imitate acknowledgements.
func TestPingRepliesAreDelayed(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &recordingConn{start: time.Now()}
			c := newDelayingConn(w)
			write := func(b []byte) {
				n, err := c.Write(b)
				require.NoError(t, err)
				require.Equal(t, len(b), n)
			}
			write([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
			var frames []byte
			var writtenAt, repliedAt []time.Duration
			for range rapid.IntRange(1, 30).Draw(rt, "writes") {
				if rapid.Bool().Draw(rt, "reply") {
					write(frame(pingFrame, ackFlag, []byte{0, 0, 0, 0, 0, 0, 0, byte(len(repliedAt))}))
					repliedAt = append(repliedAt, time.Since(w.start))
				} else {
					payload := bytes.Repeat(frame(pingFrame, ackFlag, make([]byte, 8)), rapid.IntRange(0, 3).Draw(rt, "size"))
					f := frame(DataFrame, 0, payload)
					frames = append(frames, f...)
					for len(f) > 0 {
						n := rapid.SampledFrom([]int{3, headerLength, pingLength, 100}).Draw(rt, "piece")
						n = min(n, len(f))
						write(f[:n])
						writtenAt = append(writtenAt, slices.Repeat([]time.Duration{time.Since(w.start)}, n)...)
						f = f[n:]
						time.Sleep(rapid.SampledFrom([]time.Duration{0, pingReplyDelay}).Draw(rt, "pause"))
						synctest.Wait()
					}
				}
			}
			time.Sleep(pingReplyDelay)
			synctest.Wait()
			require.NoError(t, c.Close())

			all, at := w.data[clientPreface:], w.at[clientPreface:]
			var others []byte
			var othersAt []time.Duration
			replies := 0
			for len(all) > 0 {
				n := headerLength + int(all[1])<<8 + int(all[2])
				if all[3] == pingFrame {
					require.Equal(t, byte(replies), all[n-1])
					late := at[0] - repliedAt[replies]
					require.Greater(t, late, time.Duration(0))
					replies++
				} else {
					others, othersAt = append(others, all[:n]...), append(othersAt, at[:n]...)
				}
				all, at = all[n:], at[n:]
			}
			require.Equal(t, frames, others)
			require.Equal(t, writtenAt, othersAt)
			require.Equal(t, len(repliedAt), replies)
		})
	})
}

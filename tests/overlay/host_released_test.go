//go:build overlay

package overlay

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// relay passes frames of growing sizes through two hosts.
func relay(w *simtest.World) {
	exchange := func(address string, frame []byte) []byte {
		c, err := net.Dial("tcp", address)
		if err != nil {
			return nil
		}
		defer c.Close()
		_, _ = c.Write(frame)
		_ = c.(*net.TCPConn).CloseWrite()
		reply, _ := io.ReadAll(c)
		return reply
	}
	w.Host("back", serveTCP(echo))
	w.Host("gate", serveTCP(func(c *net.TCPConn) {
		frame, _ := io.ReadAll(c)
		_, _ = c.Write(exchange("back:7", frame))
	}))
	w.Go("user", func(context.Context) error {
		for i := range 8 {
			time.Sleep(time.Second)
			w.Logf("%d bytes have returned", len(exchange("gate:7", []byte(strings.Repeat("x", 2000+i)))))
		}
		return nil
	})
}

// relayTranscript was written by a release without the sites host-partition, host-stream and host-close.
const relayTranscript = `# t=2.0022s      ## 2000 bytes have returned
# t=3.0044s      ## 2001 bytes have returned
# t=4.0064s      !! kill: gate gets SIGTERM
# t=4.0064s      !! cut-off: a connection breaks after 2002 bytes from gate to simtest
# t=4.0066s      ## 2002 bytes have returned
# t=5.0078s      !! cut-off: a connection breaks and loses 2003 bytes from gate to back
# t=5.008s       ## 0 bytes have returned
# t=6s           -- healed
# t=6.0102s      ## 2004 bytes have returned
# t=7.0122s      !! stall: a connection delays 2005 bytes from gate to simtest by 8s
# t=15.0124s     ## 2005 bytes have returned
# t=16.0146s     ## 2006 bytes have returned
# t=17.0168s     ## 2007 bytes have returned
# t=17.0168s     ## user has ended
# t=34.0064s     ## gate is killed 30s after SIGTERM
# t=54.0064s     ## gate starts again
# replay this transcript with go run github.com/tikvx/tikvx/cmd/simtest
seed 0x4
runtime seeded
classes cut-off stall kill
cut-off 11=2 13=1
stall 19=5
kill 8=4
`

func TestReleasedTranscriptMeetsTheSameFaults(t *testing.T) {
	stored, err := simtest.ParseTranscript(relayTranscript)
	require.NoError(t, err)
	require.Equal(t, relayTranscript, simtest.Replay(t, allFaults, stored, testOf(relay)).Transcript.String())
}

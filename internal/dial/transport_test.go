package dial

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials/insecure"
)

func TestNoFrameEditsDisablesBothEdits(t *testing.T) {
	goAway := frame(goAwayFrame, 0, append(make([]byte, goAwayTextOffset), "too_many_pings"...))
	preface, reply := make([]byte, clientPreface), frame(pingFrame, ackFlag, make([]byte, 8))
	for _, off := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			written := &recordingConn{}
			conn, _, err := Transport{NoFrameEdits: off}.Credentials(insecure.NewCredentials()).
				ClientHandshake(t.Context(), "", readerConn{Conn: written, Reader: bytes.NewReader(goAway)})
			require.NoError(t, err)
			defer conn.Close()

			for _, b := range [][]byte{preface, reply} {
				_, err := conn.Write(b)
				require.NoError(t, err)
			}
			require.Equal(t, off, bytes.Equal(slices.Concat(preface, reply), written.data), "the reply is sent at once")

			read, err := io.ReadAll(conn)
			require.NoError(t, err)
			require.Equal(t, off, bytes.Equal(goAway, read), "the text is unchanged")
		})
	}
}

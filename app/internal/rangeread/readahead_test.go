package rangeread

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

func numberedPage(i int) []dumpfile.Pair {
	return []dumpfile.Pair{
		{Key: []byte{}, Value: []byte{byte(i)}, Expires: dumpfile.Gone},
		{Key: []byte{byte(i)}, Value: []byte{}, Expires: int64(i)},
	}
}

func TestReaderSpillsOnlyWithinItsLimitsAndKeepsTheOrder(t *testing.T) {
	const pages = 10
	pageSize := int64(SpilledSize(numberedPage(0)))
	for name, c := range map[string]struct {
		dir        string
		room, free int64
		// The consumer has waited for one second, and then worked for busy.
		busy  time.Duration
		ahead int
	}{
		"slow stores":   {room: spillPerReader, busy: time.Second, ahead: pages},
		"slow consumer": {room: spillPerReader, busy: time.Minute, ahead: 1},
		"no directory":  {dir: "missing", room: spillPerReader, ahead: 1},
		"small disk":    {room: spillPerReader, free: keptFree, ahead: 1},
		"share of disk": {room: spillPerReader, free: keptFree + freeShare*(QueueMemory+2*pageSize), ahead: 4},
		"little room":   {room: QueueMemory + 2*pageSize, ahead: 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newReadAhead(filepath.Join(t.TempDir(), c.dir), c.room)
			a.freeSpace = func(string) (int64, bool) { return c.free - a.used, c.free > 0 }
			var first, second pageQueue
			time.AfterFunc(time.Second, func() { a.finish(&first) })
			require.Zero(t, a.take(&first))
			time.Sleep(c.busy)
			go func() {
				for i := range pages {
					a.push(&second, numberedPage(i), QueueMemory)
				}
			}()
			synctest.Wait()
			require.Len(t, second.pages, c.ahead, name)
			require.Equal(t, QueueMemory, second.memory, name)
			for i := range pages {
				pairs, _, err := a.pop(&second)
				require.NoError(t, err, name)
				require.Equal(t, numberedPage(i), pairs, name)
			}
			a.close()
			require.Zero(t, a.used, name)
		})
	}
}

func TestDamagedSpillFileIsAnError(t *testing.T) {
	var f spillFile
	block, err := f.write(t.TempDir(), numberedPage(1))
	require.NoError(t, err)
	_, err = f.file.Write([]byte{7})
	require.NoError(t, err)
	block.offset++ // the block has other bytes
	_, err = f.read(block)
	require.ErrorContains(t, err, "damaged")

	block.offset++ // the file ends within the block
	_, err = f.read(block)
	require.Error(t, err)
	require.NotErrorIs(t, err, io.EOF)

	f.close()
	_, err = f.write("", numberedPage(2))
	require.ErrorIs(t, err, os.ErrClosed)
}

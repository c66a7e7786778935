package backup

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// writeRooms writes a key that begins with "r" three times a second, until stop is called. The simulator scans much
// faster than TiKV, so it also writes just after the probe that precedes a registration.
func (w *world) writeRooms() (stop func()) {
	ctx, cancel := context.WithCancel(w.Context())
	probes := make(chan struct{}, 1)
	w.Intercept(ports.VerbRawScan, func(*sim.Exchange) {
		select {
		case probes <- struct{}{}:
		default:
		}
	})
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-probes:
				time.Sleep(2 * time.Millisecond)
			case <-time.After(time.Second / 3):
			}
			w.write(data{"room/1": "taken"})
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

// writeUsers ends the region's feed, and commits a backlog whose scan takes longer than a write.
func (w *world) writeUsers() {
	users := data{"room/0": "taken"}
	for i := range sized(200, 100) {
		users[fmt.Sprint("user/", i)] = strings.Repeat("v", 50000)
	}
	w.write(users)
}

func (w *world) regions() (list []ports.Region) {
	w.Do(func(s *sim.World) { list = s.Regions() })
	return list
}

func TestBackupSplitsTheRegionWhenKeysThatBeginWithRStallIt(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range = app.PrefixRange([]byte("user/"))
		s := w.start()
		w.catchUp()
		stop := w.writeRooms()
		for splits := 1; splits <= cases(2); splits++ {
			w.writeUsers()
			at := w.catchUp()
			require.Less(w, w.now().Time().Sub(at.Time()), 30*time.Second)
			w.await(splitTimeout, "message", func(Progress) bool { return strings.Count(w.logged(), "has split") == splits })
			regions := w.regions()
			require.Len(w, regions, 3)
			w.Do(func(s *sim.World) { s.Merge(regions[1].ID, regions[2].ID) })
		}
		stop()
		w.NoErr(s.stop())
		w.requireExact(0)
	})
}

func TestBackupThatCannotSplitGivesTheCommand(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		remove := w.Intercept(ports.VerbSplitRegion, func(x *sim.Exchange) { x.AnswerMalformed() })
		s := w.start()
		w.catchUp()
		stop := w.writeRooms()
		w.writeUsers()
		w.await(time.Minute, "warning", func(Progress) bool { return strings.Contains(w.logged(), "tikvx split r s") })
		require.Len(w, w.regions(), 1)
		remove()
		w.catchUp()
		require.Len(w, w.regions(), 3)
		stop()
		w.NoErr(s.stop())
	})
}

func TestBackupSplitsForNoOtherReason(t *testing.T) {
	const length = 40 * time.Second
	for name, disturb := range map[string]func(*world){
		"the feed catches up between the writes": func(*world) { time.Sleep(length) },
		"PD is down": func(w *world) {
			w.Do(func(s *sim.World) { s.SilencePD(length / 2) })
			time.Sleep(length)
		},
		"a transaction is slow": func(w *world) {
			tx, err := w.db.Begin(w.Context(), app.Pipelined())
			w.NoErr(err)
			w.NoErr(tx.Put([]byte("user/1"), []byte("a")))
			w.NoErr(tx.Flush(w.Context()))
			time.Sleep(length)
			require.Less(w, w.progress().Position, shift(w.now(), -length/2))
			_, err = tx.Commit(w.Context())
			w.NoErr(err)
		},
	} {
		if testing.Short() && name != "a transaction is slow" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(w *world) {
				s := w.start()
				w.catchUp()
				stop := w.writeRooms()
				disturb(w)
				w.catchUp()
				stop()
				w.NoErr(s.stop())
				require.Len(w, w.regions(), 1)
			})
		})
	}
}

// Changes that a watch stores on disk must not pass for progress.
func TestBackupSplitsTheRegionDuringACatchUp(t *testing.T) {
	simulate(t, sim.Config{Splits: [][]byte{[]byte("user/z")}}, func(w *world) {
		w.opts.Range, w.watchBuffer = app.PrefixRange([]byte("user/")), 256<<10
		w.runOnce()
		for i := range 10 {
			w.write(data{fmt.Sprint("user/z", i): strings.Repeat("v", 50000)})
		}
		for i := range 100 {
			w.write(data{fmt.Sprint("user/", i): strings.Repeat("v", 50000)})
		}
		w.skip(time.Minute)
		s := w.start()
		w.await(time.Minute, "sort", func(Progress) bool { return strings.Contains(w.logged(), "sorts its backlog") })
		stop := w.writeRooms()
		now := w.now()
		w.await(time.Minute, "advance", func(p Progress) bool {
			w.write(data{"user/z": "busy"})
			return p.Position >= now
		})
		stop()
		w.NoErr(s.stop())
		require.Contains(w, w.logged(), "has split")
		w.requireExact(0)
	})
}

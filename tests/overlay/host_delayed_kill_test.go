//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func serveNotes(ctx context.Context) error {
	db, err := tikvx.Open(ctx, []string{"pd"})
	if err != nil {
		return err
	}
	server := &http.Server{Addr: ":80", Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		time.Sleep(100 * time.Millisecond)
		_, _ = db.Get(r.Context(), []byte("note"))
	})}
	go server.ListenAndServe()
	<-ctx.Done()
	return server.Shutdown(context.Background())
}

func askForNote() error {
	r, err := http.Post("http://notes/", "", nil)
	if err == nil {
		r.Body.Close()
	}
	return err
}

// The test reads from its host without retries, since the faults are over after Wait.
func TestNoKillStrikesAfterWait(t *testing.T) {
	requirePasses(t, onlyKills, 100, func(w *simtest.World) {
		w.Host("notes", serveNotes)
		w.Go("user", func(context.Context) error {
			for range 3 {
				for askForNote() != nil {
					time.Sleep(time.Second)
				}
			}
			return nil
		})
		w.Wait()
		http.DefaultClient.CloseIdleConnections()
		for range 40 {
			w.NoErr(askForNote())
		}
	})
}

type queuedEvent struct {
	key  string
	done chan error
}

// collectEvents commits the events of 200 ms together. At SIGTERM it wrongly confirms those that it has only collected.
func collectEvents(ctx context.Context, db *tikvx.Client, queue chan queuedEvent) {
	var batch []queuedEvent
	for tick := time.Tick(200 * time.Millisecond); ; {
		select {
		case e := <-queue:
			batch = append(batch, e)
		case <-tick:
			if len(batch) == 0 {
				continue
			}
			err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				for _, e := range batch {
					if err := tx.Put([]byte(e.key), []byte("1")); err != nil {
						return err
					}
				}
				return nil
			})
			for _, e := range batch {
				e.done <- err
			}
			batch = nil
		case <-ctx.Done():
			for _, e := range batch {
				close(e.done) // the bug: the request reads a nil error
			}
			return
		}
	}
}

func serveEvents(ctx context.Context) error {
	db, err := tikvx.Open(ctx, []string{"pd"})
	if err != nil {
		return err
	}
	queue := make(chan queuedEvent)
	go collectEvents(ctx, db, queue)
	server := &http.Server{Addr: ":80", Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e := queuedEvent{r.URL.Path, make(chan error, 1)}
		select {
		case queue <- e:
			if <-e.done == nil {
				return
			}
		case <-ctx.Done():
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	})}
	go server.ListenAndServe()
	<-ctx.Done()
	return server.Shutdown(context.Background())
}

func TestSIGTERMComesWhileAHostWaits(t *testing.T) {
	for seed := range uint64(60) {
		r := simtest.Try(t, onlyKills, seed, func(w *simtest.World, db *tikvx.Client) {
			w.Host("events", serveEvents)
			w.Go("user", func(context.Context) error {
				for n := 0; n < 6; {
					r, err := http.Post(fmt.Sprint("http://events/", n), "", nil)
					if err == nil && r.Body.Close() == nil && r.StatusCode == http.StatusOK {
						n++
					} else {
						time.Sleep(time.Second)
					}
				}
				return nil
			})
			w.Wait()
			for n := range 6 {
				_, err := db.Get(w.Context(), fmt.Append(nil, "/", n))
				w.NoErr(err)
			}
		})
		if r.Failed() {
			require.Contains(t, r.Failures[0].Text, "not found")
			require.Contains(t, r.Transcript.String(), "SIGTERM")
			return
		}
	}
	t.Error("no seed has found the lost event")
}

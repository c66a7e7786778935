package measure

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func TestOpenLoopCountsOnlyTimelySuccesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dials := new(Dials)
		dial := func() { _, _ = dials.Write([]byte(`Subchannel picks a new address "store" to connect`)) }
		dial()
		load := OpenLoop{PerSecond: 100, Deadline: time.Second, Length: 2 * time.Second}
		got, err := load.Run(t.Context(), func(_ context.Context, _ *rand.Rand, worker int) error {
			time.Sleep(time.Millisecond)
			switch worker % 4 {
			case 1:
				time.Sleep(load.Deadline)
			case 2:
				dial()
				return errors.New("busy")
			}
			return nil
		}, dials)
		if want := (OpenResult{Throughput: 50, Early: 50, Connections: 25}); err != nil || got != want {
			t.Fatalf("got %+v and %v, want %+v", got, err, want)
		}
	})
}

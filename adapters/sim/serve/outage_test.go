package serve_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// An outage is a fault that begins with a request of the given command, and lasts.
type outage struct {
	name string
	// lost is the number of requests that are dropped at their leader. Otherwise strike affects its store, or all stores.
	lost   int
	strike func(*sim.World, ports.StoreID)
	all    bool
}

var outages = [...]outage{
	{name: "one lost message", lost: 1},
	{name: "two lost messages", lost: 2},
	{name: "crashed leader", strike: (*sim.World).Crash},
	{name: "hung leader", strike: (*sim.World).Hang},
	{name: "crashed stores", strike: (*sim.World).Crash, all: true},
	{name: "hung stores", strike: (*sim.World).Hang, all: true},
}

var outageKeys = [][]byte{[]byte("a"), []byte("z")}

// outageCalls lists calls with the seconds that each outage may cost them, until Close has returned.
var outageCalls = []struct {
	name    string
	verb    ports.Verb
	call    func(context.Context, *tikvx.Client) error
	seconds [len(outages)]float64
}{
	{"get", ports.VerbGet, func(ctx context.Context, db *tikvx.Client) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
		defer cancel()
		_, err := db.Get(ctx, outageKeys[0])
		return err
	}, [...]float64{31, 91, 2, 3, 301, 301}},
	{"secondaries", ports.VerbCommit, writeOutageKeys, [...]float64{11, 31, 2, 3, 42, 42}},
	{"rollback", ports.VerbPessimisticRollback, func(ctx context.Context, db *tikvx.Client) error {
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		if err != nil {
			return err
		}
		_, err = tx.Lock(ctx, outageKeys[:1])
		return errors.Join(err, tx.Rollback(ctx))
	}, [...]float64{6, 16, 2, 3, 21, 21}},
	{"job", ports.VerbDeleteRange, func(ctx context.Context, db *tikvx.Client) error {
		_, err := db.Admin().DeleteRange(ctx, tikvx.PrefixRange(outageKeys[0]))
		return err
	}, [...]float64{61, 181, 2, 3, 101, 101}},
}

func writeOutageKeys(ctx context.Context, db *tikvx.Client) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Put(outageKeys[0], []byte("v")), tx.Put(outageKeys[1], []byte("v")))
	})
}

// transports open a client of a cluster with two regions. do runs a function on its world.
var transports = map[string]func(*testing.T, sim.Config) (db *tikvx.Client, do func(func(*sim.World))){
	"simulated": func(t *testing.T, cfg sim.Config) (*tikvx.Client, func(func(*sim.World))) {
		db, wall, err := embed.Open(cfg, app.FastCommits())
		require.NoError(t, err)
		return db, wall.Do
	},
	"gRPC": func(t *testing.T, cfg sim.Config) (*tikvx.Client, func(func(*sim.World))) {
		d := deploy(t, &podNetwork{rates: map[dialPeriod]int{}}, cfg)
		return d.open(t), d.Do
	},
}

// begin makes the outage start with the next request of a command.
func (o outage) begin(w *sim.World, verb ports.Verb) {
	w.Intercept(verb, func(x *sim.Exchange) {
		region, _ := w.Region(x.Header.Region.ID)
		if o.lost > 0 && region.Leader == x.Header.Peer.ID && region.Range.Contains(w.Boundary(outageKeys[0])) {
			o.lost--
			x.Drop()
		}
		if o.strike == nil {
			return
		}
		for _, s := range w.Stores() {
			if o.all || s.ID == x.To.Store {
				o.strike(w, s.ID)
			}
		}
		o.strike = nil
	})
}

// Only a slow store extends the client's timeouts. An outage must not, except that the second of two lost messages
// waits twice as long.
func TestCostOfOutages(t *testing.T) {
	for transport, open := range transports {
		for _, c := range outageCalls {
			for i, o := range outages {
				t.Run(transport+"/"+c.name+"/"+o.name, func(t *testing.T) {
					t.Parallel()
					synctest.Test(t, func(t *testing.T) {
						ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
						defer cancel()
						db, do := open(t, sim.Config{Splits: [][]byte{[]byte("m")}})
						require.NoError(t, writeOutageKeys(ctx, db))
						time.Sleep(time.Second)
						do(func(w *sim.World) { o.begin(w, c.verb) })
						began := time.Now()
						if err := c.call(ctx, db); !o.all {
							require.NoError(t, err)
						}
						require.NoError(t, db.Close(ctx))
						require.Less(t, time.Since(began).Seconds(), c.seconds[i])
					})
				})
			}
		}
	}
}

// After a lost connection the client holds its requests until the store responds to a ping. A store that resumes
// responds to the pings that it got while it hung.
func TestStoreServesAsSoonAsItResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deploy(t, &podNetwork{rates: map[dialPeriod]int{}}, sim.Config{RawKeys: true})
		db := d.open(t)
		put := func(timeout time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			return db.Raw().Put(ctx, []byte("k"), []byte("v"))
		}
		require.NoError(t, put(time.Minute))
		d.Do(func(w *sim.World) { w.Hang(1) })
		d.resetAll(d.stores[0])
		time.Sleep(200 * time.Millisecond)
		require.Error(t, put(500*time.Millisecond))
		d.Do(func(w *sim.World) { w.Resume(1) })
		require.NoError(t, put(500*time.Millisecond))
	})
}

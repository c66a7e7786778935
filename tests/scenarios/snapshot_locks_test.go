package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// letters returns the keys "a" to "z", and pairs in which each key is its own value.
func letters() (keys, pairs []string) {
	for k := 'a'; k <= 'z'; k++ {
		keys, pairs = append(keys, string(k)), append(pairs, fmt.Sprintf("%c=%c", k, k))
	}
	return keys, pairs
}

// plantMixedLocks writes the letters, and leaves locks of committed and uncommitted transactions on some of them. It
// returns the pairs that a read must see.
func (c *cluster) plantMixedLocks() (want []string) {
	_, pairs := letters()
	c.put(pairs...)
	c.plantLocks(leftover{primary: "c", keys: []string{"z1"}, value: "C", ttl: 3 * time.Second, commit: true})
	c.plantLocks(leftover{primary: "z2", keys: []string{"d", "e"}, value: "D", ttl: 3 * time.Second, commit: true})
	c.plantLocks(leftover{primary: "z3", keys: []string{"m"}, value: "M", ttl: time.Second})
	c.plantLocks(leftover{primary: "q", keys: []string{"w"}, value: "Q", ttl: time.Second})
	for i, p := range pairs {
		switch p[0] {
		case 'c':
			pairs[i] = "c=C"
		case 'd', 'e':
			pairs[i] = p[:2] + "D"
		}
	}
	return pairs
}

// Every kind of read returns the correct values despite leftover locks, and the locks are resolved soon afterwards.
func TestReadsResolveLeftoverLocks(t *testing.T) {
	t.Parallel()
	all, _ := letters()
	whole := app.Range([]byte("a"), []byte("z1"))
	for name, read := range map[string]func(c *cluster) string{
		"get":  func(c *cluster) string { return c.get(all...) },
		"scan": func(c *cluster) string { return c.scan(whole) },
		"batch get": func(c *cluster) string {
			var found app.Pairs
			c.must(func(ctx context.Context) error {
				return c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) (err error) {
					found, err = s.BatchGet(ctx, keyList(all...))
					return err
				})
			})
			return formatPairs(found)
		},
		"reverse scan": func(c *cluster) string {
			texts := strings.Fields(c.scan(whole, app.Reverse()))
			slices.Reverse(texts)
			return strings.Join(texts, " ")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "d", "n", "z")
			want := c.plantMixedLocks()
			require.Equal(t, strings.Join(want, " "), read(c), "while they live")
			require.NotEmpty(t, c.w.Locks())
			c.w.Run(c.w.Now().Add(4*time.Second), nil)
			require.Equal(t, strings.Join(want, " "), read(c))
			c.scan() // reads the keys after "z"
			c.awaitUnlocked(5 * time.Second)
			require.Equal(t, strings.Join(want, " "), read(c))
		})
	}
	t.Run("keys only", func(t *testing.T) {
		c := newCluster(t, "d", "n", "z")
		c.plantMixedLocks()
		require.Equal(t, strings.Join(all, " "), c.scan(whole, app.KeysOnly()))
	})
}

// Leftover locks block a writer only until their TTL expires.
func TestWritesResolveLeftoverLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "d", "n", "z")
	all, pairs := letters()
	c.plantLocks(leftover{primary: "a", keys: all[1:], value: "left", ttl: 3 * time.Second})
	took := c.must(func(ctx context.Context) error { return update(ctx, c.db, pairs...) })
	require.Less(t, took, 5*time.Second)
	require.Equal(t, strings.Join(pairs, " "), c.get(all...))
	c.awaitUnlocked(time.Second)
}

// A large transaction's leftover locks are resolved region by region, not key by key, and with its commit_ts.
func TestLargeTransactionLocksAreResolvedByRegion(t *testing.T) {
	t.Parallel()
	for name, commit := range map[string]bool{"committed": true, "rolled back": false} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "k10")
			var all []string
			for i := range 20 {
				all = append(all, fmt.Sprintf("k%02d", i))
			}
			l := leftover{primary: "a", keys: all, value: "v", ttl: time.Millisecond, size: 512, commit: commit}
			start, at := c.plantLocks(l)
			c.w.Run(c.w.Now().Add(100*time.Millisecond), nil) // the locks expire
			read := func(keys ...string) (found app.Pairs) {
				c.must(func(ctx context.Context) error {
					return c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) (err error) {
						found, err = s.BatchGet(ctx, keyList(keys...))
						return err
					})
				})
				return found
			}
			want := map[bool]int{true: 1}[commit]
			require.Len(t, read("k03", "k15"), 2*want, "one key of each region")
			c.awaitUnlocked(5 * time.Second)
			require.Equal(t, 2, c.seen.count(ports.VerbResolveLock), "one for each region")
			require.Len(t, read(all...), 20*want)
			for _, k := range all {
				for _, v := range c.w.Versions([]byte(k)) {
					require.Equal(t, []ports.Timestamp{start, at}, []ports.Timestamp{v.StartTS, v.CommitTS})
				}
			}
		})
	}
}

// A committed transaction's secondary is read immediately, before its lock is resolved.
func TestCommittedLocksAreReadThrough(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("z=old")
	c.plantLocks(leftover{primary: "a", keys: []string{"z"}, value: "new", ttl: time.Minute, commit: true})
	require.NoError(t, c.w.Script("busy verb=ResolveLock times=2"))
	ts := c.now()
	took := c.do(func(ctx context.Context) {
		v, err := c.db.SnapshotAt(ts).Get(ctx, []byte("z"))
		require.NoError(t, err)
		require.Equal(t, "new", string(v))
		found, err := c.db.SnapshotAt(ts).BatchGet(ctx, keyList("a", "z"))
		require.NoError(t, err)
		require.Equal(t, "a=new z=new", formatPairs(found))
	})
	require.Less(t, took, 200*time.Millisecond)
	require.Len(t, c.w.Locks(), 1, "it is still there")
	c.awaitUnlocked(20 * time.Second)
}

// slowCommit starts a commit whose primary's store is busy after the prewrite, so the commit's locks stay live for a
// while. It returns a function that waits for the result, and a timestamp from after the prewrite.
func (c *cluster) slowCommit(pairs ...string) (commit func() (app.Commit, error), prewritten ports.Timestamp) {
	require.NoError(c.t, c.w.Script("busy verb=Commit client=writer times=1"))
	db, _ := c.client("writer")
	tx := c.begin(db, pairs...)
	var result app.Commit
	var err error
	task := c.start(func(ctx context.Context) { result, err = tx.Commit(ctx) })
	c.awaitCondition(time.Second, func() bool {
		counts := c.w.Counts()
		return counts[sim.FaultBusy] == 1
	}, "the commit was sent")
	return func() (app.Commit, error) {
		c.await(task)
		return result, err
	}, c.now()
}

// A reader that meets a live lock pushes the lock's min_commit_ts instead of waiting. The reader does not see the
// value, and the transaction commits above the read timestamp.
func TestReadsPushMinCommitTSOfLiveLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("b=1", "y=1")
	wait, ts := c.slowCommit("a=new", "z=new")
	took := c.do(func(ctx context.Context) {
		_, err := c.db.SnapshotAt(ts).Get(ctx, []byte("a"))
		require.Equal(t, error(app.ErrNotFound), err)
		_, err = c.db.SnapshotAt(ts).Get(ctx, []byte("z"))
		require.Equal(t, error(app.ErrNotFound), err)
		found, err := c.db.SnapshotAt(ts).BatchGet(ctx, keyList("a", "b", "y", "z"))
		require.NoError(t, err)
		require.Equal(t, "b=1 y=1", formatPairs(found))
		left, err := collect(c.db.SnapshotAt(ts).Scan(ctx))
		require.NoError(t, err)
		require.Equal(t, "b=1 y=1", formatPairs(left))
	})
	require.Less(t, took, 500*time.Millisecond)
	require.Len(t, c.w.Locks(), 2, "the live locks remain")
	commit, err := wait()
	require.NoError(t, err)
	require.Greater(t, commit.TS, ts, "what was read stays true")
	require.Equal(t, "", c.getAt(ts, "a", "z"))
	require.Equal(t, "a=new z=new", c.getAt(commit.TS, "a", "z"))
}

// A read at MaxTimestamp bypasses a live lock on a secondary. It neither waits nor pushes min_commit_ts, so the
// transaction keeps its commit_ts.
func TestReadsAtMaxTimestampDoNotPushMinCommitTS(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	wait, ts := c.slowCommit("a=new", "z=new")
	took := c.do(func(ctx context.Context) {
		_, err := c.db.SnapshotAt(ports.MaxTimestamp).Get(ctx, []byte("z"))
		require.Equal(t, error(app.ErrNotFound), err)
	})
	require.Less(t, took, 500*time.Millisecond)
	require.Len(t, c.w.Locks(), 2, "the live locks remain")
	commit, err := wait()
	require.NoError(t, err)
	require.Less(t, commit.TS, ts)
	require.Equal(t, "z=new", c.getAt(ports.MaxTimestamp, "z"))
}

// asyncCommitter imitates another client library. When its async commit prewrite succeeds, it commits the keys "m" and
// "n".
type asyncCommitter struct {
	world *sim.World
	*sim.Client
	start     ports.Timestamp
	committed bool
}

func (n *asyncCommitter) send(req ports.Request) {
	r := n.world.Regions()[0]
	leader, _ := r.Peer(r.Leader)
	to := ports.Endpoint{Store: leader.Store, Address: n.world.Stores()[leader.Store-1].Address}
	n.Submit(to, &ports.Header{Region: r.RegionVersion, Peer: leader}, req, ports.Never, ports.Tok{}, n)
}

// Post implements [ports.Sink].
func (n *asyncCommitter) Post(ev ports.Event) {
	switch r := ev.Reply.(type) {
	case *ports.PrewriteReply:
		n.send(&ports.CommitRequest{
			Keys: [][]byte{[]byte("m"), []byte("n")}, Primary: []byte("m"), StartTS: n.start, CommitTS: r.MinCommitTS,
			IsPrimary: true,
		})
	case *ports.CommitReply:
		n.committed = r.Err == nil
	}
}

// A store fails a whole read if the read meets an in-memory lock of an async commit. The client waits for that
// transaction, and reads its writes.
func TestReadsWaitForInMemoryLocks(t *testing.T) {
	t.Parallel()
	reads := map[string]func(ctx context.Context, s *app.Snapshot) (value string, err error){
		"Get": func(ctx context.Context, s *app.Snapshot) (string, error) {
			v, err := s.Get(ctx, []byte("n"))
			return string(v), err
		},
		"BatchGet": func(ctx context.Context, s *app.Snapshot) (string, error) {
			pairs, err := s.BatchGet(ctx, [][]byte{[]byte("a"), []byte("m"), []byte("n")})
			if len(pairs) != 2 {
				return "", err
			}
			return string(pairs[1].Value), err
		},
		"Scan": func(ctx context.Context, s *app.Snapshot) (value string, err error) {
			for kv, e := range s.Scan(ctx) {
				value, err = string(kv.Value), e
			}
			return value, err
		},
	}
	for verb, read := range reads {
		var trace strings.Builder
		longest := sim.ChooserFunc(func(site sim.Site, n int) int {
			if site == sim.SiteMemoryLock {
				return n - 1
			}
			return 0
		})
		w, err := sim.New(sim.Config{Chooser: longest, Trace: &trace})
		require.NoError(t, err)
		db, _, err := embed.Tasks(w, "reader", 1)
		require.NoError(t, err)
		other := &asyncCommitter{world: w, Client: w.Client("neighbour"), start: w.Reserve(1)}
		other.send(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: []byte("m"), Value: []byte("m")}, {Key: []byte("n"), Value: []byte("new")}},
			Primary:   []byte("m"), StartTS: other.start, TTL: 3000, UseAsyncCommit: true, Secondaries: [][]byte{[]byte("n")},
		})
		var value string
		done := false
		w.After(w.Now().Add(time.Millisecond), func() {
			w.Go("reader", func(*sim.Task) {
				ctx, cancel := embed.Context(w, 10*time.Second)
				defer cancel()
				s, e := db.Snapshot(ctx)
				if e == nil {
					value, e = read(ctx, s)
				}
				err, done = e, true
			})
		})
		require.True(t, w.Run(w.Now().Add(time.Minute), func() bool { return done && other.committed }), verb)
		require.NoError(t, err, verb)
		require.Equal(t, "new", value, verb)
		require.Contains(t, trace.String(), " "+verb+" ")
		require.Regexp(t, verb+` .*locked "[mn]" by`, trace.String(), "the read met the lock while it was in memory")
		require.Less(t, strings.Index(trace.String(), " locked "), strings.Index(trace.String(), "← 1 Prewrite"), verb)
		w.Go("close", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Second)
			defer cancel()
			err = db.Close(ctx)
		})
		w.Run(w.Now().Add(time.Minute), nil)
		require.NoError(t, err)
		w.Close()
	}
}

// A pipelined transaction's read first requests its own flushed writes. Another transaction's in-memory lock must not
// fail that request.
func TestPipelinedReadsWaitForInMemoryLocks(t *testing.T) {
	t.Parallel()
	longest := sim.ChooserFunc(func(site sim.Site, n int) int {
		if site == sim.SiteMemoryLock {
			return n - 1
		}
		return 0
	})
	runTask(t, sim.Config{Chooser: longest}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		other := &asyncCommitter{world: w, Client: w.Client("neighbour"), start: w.Reserve(1)}
		tx, err := db.Begin(ctx, app.Pipelined())
		require.NoError(t, err)
		defer func() { _ = tx.Rollback(ctx) }()
		require.NoError(t, tx.Put([]byte("a"), []byte("a")))
		require.NoError(t, tx.Put([]byte("z"), []byte("z")))
		require.NoError(t, tx.Flush(ctx))
		other.send(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: []byte("m"), Value: []byte("m")}, {Key: []byte("n"), Value: []byte("new")}},
			Primary:   []byte("m"), StartTS: other.start, TTL: 3000, UseAsyncCommit: true, Secondaries: [][]byte{[]byte("n")},
		})
		task.Sleep(time.Millisecond)
		value, err := tx.Get(ctx, []byte("n"))
		require.NoError(t, err)
		require.Equal(t, "new", string(value))
	})
}

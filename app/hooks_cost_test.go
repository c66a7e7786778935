package app

import (
	"context"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Add and minus must cover every field of Cost.
func TestCostArithmeticCoversAllFields(t *testing.T) {
	var one Cost
	n := 0
	var each func(v reflect.Value, visit func(reflect.Value))
	each = func(v reflect.Value, visit func(reflect.Value)) {
		for i := range v.NumField() {
			switch f := v.Field(i); {
			case f.Type() == reflect.TypeFor[RequestEnd](): // Slowest is no sum
			case f.Kind() == reflect.Struct:
				each(f, visit)
			default:
				visit(f)
			}
		}
	}
	each(reflect.ValueOf(&one).Elem(), func(f reflect.Value) {
		n++
		f.Set(reflect.ValueOf(n).Convert(f.Type()))
	})
	sum := one
	sum.Add(one)
	n = 0
	each(reflect.ValueOf(sum), func(f reflect.Value) {
		n++
		require.EqualValues(t, 2*n, f.Interface())
	})
	require.Equal(t, one, sum.minus(&one))
}

func TestCostKeepsTheSlowestRequestInAnyOrder(t *testing.T) {
	request := func(store ports.StoreID, elapsed time.Duration) Cost {
		return Cost{Slowest: RequestEnd{Attempt: ports.Attempt{Store: store, Elapsed: elapsed}}}
	}
	slowest := request(2, time.Second)
	for _, other := range []Cost{{}, request(3, time.Millisecond), request(1, time.Second)} {
		first, second := slowest, other
		first.Add(other)
		second.Add(slowest)
		require.Equal(t, slowest, first)
		require.Equal(t, slowest, second)
	}
}

// A prewrite or lock request that hangs counts in Requests, and its duration counts in Network.
func TestCostCountsUnansweredRequests(t *testing.T) {
	for _, verb := range []ports.Verb{ports.VerbPrewrite, ports.VerbPessimisticLock} {
		var cost Cost
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			c.on(verb, hung)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			opts := []TxnOption{ReportCost(&cost)}
			if verb == ports.VerbPessimisticLock {
				opts = append(opts, Pessimistic())
			}
			require.ErrorIs(t, db.Update(ctx, func(ctx context.Context, tx *Txn) error {
				if _, err := tx.Lock(ctx, [][]byte{b("k")}); err != nil {
					return err
				}
				return tx.Put(b("k"), b("v"))
			}, opts...), ErrUnavailable)
			c.setBehaviorForAll(served)
		})
		if cost.Requests == 0 || cost.Network < 900*time.Millisecond {
			t.Errorf("%s: %+v", verb.Command().Name, cost)
		}
	}
}

func TestCostDoesNotDependOnHooks(t *testing.T) {
	var costs [2]Cost
	for i, opts := range [][]ClientOption{nil, {WithHooks(&eventLog{})}} {
		withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
			put(t, db, "k=v")
			require.NoError(t, db.Update(t.Context(), func(ctx context.Context, _ *Txn) error {
				return db.View(ctx, func(ctx context.Context, s *Snapshot) error {
					_, err := s.Get(ctx, b("k"))
					return err
				})
			}, ReportCost(&costs[i])))
		}, opts...)
	}
	require.Equal(t, costs[0].Requests, costs[1].Requests)
}

// ReportCost works as a transaction default, when it is given twice, and for iterators.
func TestEveryCostTargetIsFilled(t *testing.T) {
	var defaults Cost
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v")
		if defaults.Requests == 0 {
			t.Error("WithTxnDefaults(ReportCost(…)) has no cost of Update")
		}
		var first, second Cost
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			return tx.Put(b("k"), b("v"))
		}, ReportCost(&first), ReportCost(&second)))
		if first != second {
			t.Error("two ReportCost options got different costs")
		}
		var walked Cost
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		before := c.count()
		it := s.With(ReportCost(&walked)).Iterator(t.Context())
		require.True(t, it.Next())
		if sent := c.count() - before; walked.Requests != sent {
			t.Errorf("an iterator has sent %d requests, and reports %d", sent, walked.Requests)
		}
	}, WithTxnDefaults(ReportCost(&defaults)))
}

// The backoffs between the runs of Update are reported to hooks and count in Cost.
func TestUpdateReportsItsBackoffs(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		var cost Cost
		runs := 0
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			if runs++; runs < 6 {
				put(t, db, "k=other")
			}
			return tx.Put(b("k"), b("v"))
		}, ReportCost(&cost)))
		require.NotEmpty(t, seen.pauses)
		require.NotZero(t, cost.Paused, "%+v", cost)
	}, WithHooks(seen))
}

// A context may outlive its call, whose meter's memory then serves other calls.
func TestRetainedContextsDoNotChangeTheCostOfOtherCalls(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		put(t, db, "k=v")
		view := func(ctx context.Context) (retained context.Context) {
			var cost Cost
			err := db.View(ctx, func(ctx context.Context, s *Snapshot) error {
				retained = ctx
				_, err := s.Get(ctx, b("k"))
				return err
			}, ReportCost(&cost))
			if err != nil || cost.Requests != 1 || cost.Replicas != 1 {
				t.Errorf("%v, %+v", err, cost)
			}
			return retained
		}
		var wg sync.WaitGroup
		for range 20 {
			retained := view(t.Context())
			wg.Go(func() { view(retained) })
			wg.Go(func() {
				if _, err := db.Get(retained, b("k")); err != nil { // unobserved, so it charges the retained meter
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

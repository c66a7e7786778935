package scenarios_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// member is a record with a unique name, which may expire.
type member struct {
	ID, Name, Visits int64
	Expires          time.Time
}

var (
	memberIDs   = tuple.Of1[int64](tuple.New("member").Sub("id"))
	memberNames = tuple.Of1[int64](tuple.New("member").Sub("name"))

	expiringMembers = memberTable(table.Expiring(tuple.New("member").Sub("expiry"),
		func(m member) time.Time { return m.Expires }))
	namedMembers = memberTable(table.Unique(tuple.Space(memberNames),
		func(m member) []byte { return memberNames.Key(m.Name) }))
)

func memberTable(index table.Index[member]) *table.Table[member] {
	return table.New(tuple.Space(memberIDs), func(m member) []byte { return memberIDs.Key(m.ID) }, index)
}

// tableLoad is the function of the calls 1 to 320, and what they make of a table that has the record 0.
type tableLoad struct {
	table                       *table.Table[member]
	fn                          func(ctx context.Context, tx *app.Txn, n int64) error
	records, duplicates, visits int
}

var tableLoads = map[string]tableLoad{
	"expiry": {expiringMembers, func(ctx context.Context, tx *app.Txn, n int64) error {
		return expiringMembers.Insert(ctx, tx, member{ID: n, Expires: tx.StartTS().Time().Add(time.Hour)})
	}, 321, 0, 0},
	"renewals of a hot record": {expiringMembers, func(ctx context.Context, tx *app.Txn, _ int64) error {
		return expiringMembers.Update(ctx, tx, memberIDs.Key(0), func(m *member) error {
			m.Visits, m.Expires = m.Visits+1, tx.StartTS().Time().Add(time.Hour)
			return nil
		})
	}, 1, 0, 320},
	"5 % duplicates": {namedMembers, func(ctx context.Context, tx *app.Txn, n int64) error {
		name := n
		if n%40 == 0 { // the name is stored
			name = 0
		} else if n%20 == 0 { // a concurrent call has it
			name--
		}
		return namedMembers.Insert(ctx, tx, member{ID: n, Name: name})
	}, 305, 16, 0},
	"a hot record whose unique key changes": {namedMembers, func(ctx context.Context, tx *app.Txn, n int64) error {
		return namedMembers.Update(ctx, tx, memberIDs.Key(0), func(m *member) error {
			m.Visits, m.Name = m.Visits+1, n
			return nil
		})
	}, 1, 0, 320},
	"GetForUpdate": {namedMembers, func(ctx context.Context, tx *app.Txn, _ int64) error {
		return errors.Join(errorOf(tx.GetForUpdate(ctx, memberIDs.Key(0))),
			namedMembers.Update(ctx, tx, memberIDs.Key(0), func(m *member) error { m.Visits++; return nil }))
	}, 1, 0, 320},
}

// 32 callers make ten calls each, so twenty commits would do for a hot record.
func TestBatchSharesTheCommitsOfTables(t *testing.T) {
	t.Parallel()
	for name, load := range tableLoads {
		for option, opt := range map[string]app.ClientOption{
			"default": nil, "serializable": app.WithTxnDefaults(app.Serializable()), "audit": app.WithRecord(io.Discard, 1),
		} {
			t.Run(name+"/"+option, func(t *testing.T) { load.run(t, newBatchCluster(t, app.FastCommits(), opt)) })
		}
	}
}

func (load tableLoad) run(t *testing.T, c *batchCluster) {
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error { return load.table.Put(ctx, tx, member{}) })
	})
	records, duplicates, visits := 0, 0, 0
	c.keepCalling(32, 10, func(ctx context.Context, caller, i int) error {
		err := c.batcher.Batch(ctx, func(ctx context.Context, tx *app.Txn) error {
			return load.fn(ctx, tx, int64(1+caller+32*i))
		})
		if errors.Is(err, app.ErrKeyExists) {
			duplicates, err = duplicates+1, nil
		}
		return err
	})
	t.Log(len(c.prewrites), "prewrites")
	if load.visits > 0 {
		require.LessOrEqual(t, len(c.prewrites), 20)
	}
	c.must(func(ctx context.Context) error {
		return c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			found, _, err := load.table.Page(ctx, s, table.Query{Range: memberIDs.Range(), Limit: 1000})
			for _, m := range found {
				records, visits = records+1, visits+int(m.Visits)
			}
			return errors.Join(err, load.table.Check(ctx, s))
		})
	})
	require.Equal(t, []int{load.records, load.duplicates, load.visits}, []int{records, duplicates, visits})
}

// The record expires while the shared commit is delayed. Its renewal must not bring it back, nor fail the other call.
func TestBatchRenewsNoRecordThatHasExpired(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	require.NoError(t, c.together(func(ctx context.Context, tx *app.Txn) error {
		return expiringMembers.Put(ctx, tx, member{Expires: tx.StartTS().Time().Add(100 * time.Millisecond)})
	})[0])
	c.onPrewrite(func(x *sim.Exchange) { x.Delay(150 * time.Millisecond) })
	errs := c.together(addOne("a"), func(ctx context.Context, tx *app.Txn) error {
		return tableLoads["renewals of a hot record"].fn(ctx, tx, 0)
	})
	require.NoError(t, errs[0])
	require.ErrorIs(t, errs[1], app.ErrNotFound)
	require.Equal(t, "a=1", c.get("a"))
	require.Equal(t, 1, c.prewritesOf("a", string(memberIDs.Key(0))))
}

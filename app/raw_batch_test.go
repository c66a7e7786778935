package app

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestRawBatchesHandleDuplicateAndMissingKeys(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		require.NoError(t, raw.BatchPut(t.Context(), []KV{
			{Key: b("b"), Value: b("first"), TTL: time.Minute}, {Key: b("c"), Value: b("3")},
			{Key: b("b"), Value: b("last")}, {Key: b("a")},
		}))
		got, err := raw.BatchGet(t.Context(), keys("x", "c", "b", "a", "b"))
		require.NoError(t, err)
		require.Equal(t, "a= b=last c=3", formatPairs(got))
		require.NotNil(t, got[0].Value, "empty is not missing")
		v, err := got.Get(b("b"))
		require.NoError(t, err)
		require.Equal(t, "last", string(v))
		_, err = got.Get(b("x"))
		require.Equal(t, error(ErrNotFound), err)
		ttl, err := raw.TTL(t.Context(), b("b"))
		require.NoError(t, err)
		require.Zero(t, ttl, "the last pair of a key has no ttl")

		require.NoError(t, raw.BatchDelete(t.Context(), keys("b", "x", "b")))
		got, err = raw.BatchGet(t.Context(), keys("a", "b", "c"))
		require.NoError(t, err)
		require.Equal(t, "a= c=3", formatPairs(got))

		sent := c.count()
		require.NoError(t, raw.BatchPut(t.Context(), nil))
		require.NoError(t, raw.BatchDelete(t.Context(), nil))
		got, err = raw.BatchGet(t.Context(), nil)
		require.NoError(t, err)
		require.Empty(t, got)
		require.ErrorIs(t, raw.BatchPut(t.Context(), []KV{{Key: b("a")}, {}}), ErrMisuse)
		require.ErrorIs(t, raw.BatchDelete(t.Context(), keys("a", "")), ErrMisuse)
		_, err = raw.BatchGet(t.Context(), [][]byte{bytes.Repeat(b("k"), 1<<16)})
		require.ErrorIs(t, err, ErrTooLarge)
		require.Equal(t, sent, c.count())
	})
}

func TestFailedRawBatchReportsEachKey(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		pairs := []KV{{Key: b("b"), Value: b("2")}, {Key: b("a"), Value: b("1")}}
		c.on(ports.VerbRawBatchPut, requestLost)
		err := raw.BatchPut(t.Context(), pairs)
		require.Equal(t, Unknown, OutcomeOf(err))
		var e *Error
		require.ErrorAs(t, err, &e)
		pairs[0].Key[0] = 'x' // the error must not alias the caller's keys
		require.Equal(t, []KeyOutcome{{b("a"), Unknown}, {b("b"), Unknown}}, e.Keys)

		c.on(ports.VerbRawBatchDelete, unsent)
		err = raw.BatchDelete(t.Context(), keys("b", "a"))
		require.Equal(t, NotApplied, OutcomeOf(err))
		require.ErrorAs(t, err, &e)
		require.Equal(t, []KeyOutcome{{b("a"), NotApplied}, {b("b"), NotApplied}}, e.Keys)

		c.on(ports.VerbRawDeleteRange, requestLost)
		err = raw.DeleteRange(t.Context(), []byte{0}, nil)
		require.ErrorIs(t, err, ErrUnavailable)
		require.Equal(t, Unknown, OutcomeOf(err))

		c.on(ports.VerbRawBatchGet, hung)
		_, err = raw.BatchGet(t.Context(), keys("a"))
		require.ErrorIs(t, err, ErrUnavailable)
		c.on(ports.VerbRawScan, hung)
		require.Equal(t, "unavailable ()", formatScan(raw.Scan(t.Context())))
	}, WithDefaultTimeout(2*time.Second))
}

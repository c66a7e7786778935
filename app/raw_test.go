package app

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestRawGetSeesPutAndDelete(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		_, err := raw.Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
		require.NoError(t, raw.Put(t.Context(), b("a"), b("1")))
		v, err := raw.Get(t.Context(), b("a"))
		require.NoError(t, err)
		require.Equal(t, "1", string(v))

		require.NoError(t, raw.Put(t.Context(), b("a"), nil))
		v, err = raw.Get(t.Context(), b("a"))
		require.NoError(t, err, "empty is not missing")
		require.NotNil(t, v)
		require.Empty(t, v)
		require.NoError(t, raw.Delete(t.Context(), b("a")))
		require.NoError(t, raw.Delete(t.Context(), b("a")))
		_, err = raw.Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
	})
}

func TestRawTTLIsRoundedUpToSeconds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		_, err := raw.TTL(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
		for ttl, want := range map[time.Duration]time.Duration{
			0: 0, 2 * time.Millisecond: time.Second, time.Second: time.Second, 1500 * time.Millisecond: 2 * time.Second,
			math.MaxInt64: math.MaxInt64,
		} {
			require.NoError(t, raw.Put(t.Context(), b("a"), b("1"), TTL(time.Hour), TTL(ttl)))
			got, err := raw.TTL(t.Context(), b("a"))
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		sent := c.count()
		require.ErrorIs(t, raw.Put(t.Context(), b("a"), b("1"), TTL(-1)), ErrMisuse)
		require.ErrorIs(t, raw.BatchPut(t.Context(), []KV{{Key: b("a"), TTL: -1}}), ErrMisuse)
		_, err = raw.PutIfAbsent(t.Context(), b("a"), b("1"), TTL(-1))
		require.ErrorIs(t, err, ErrMisuse)
		require.Equal(t, sent, c.count())
	})
}

func TestRawSwapsDistinguishEmptyFromMissing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		swap, err := raw.CompareAndSwap(t.Context(), b("a"), nil, b("1"))
		require.NoError(t, err)
		require.Equal(t, Swap{}, swap, "an absent key is not an empty value")
		swap, err = raw.PutIfAbsent(t.Context(), b("a"), b(""), TTL(time.Minute))
		require.NoError(t, err)
		require.Equal(t, Swap{Swapped: true}, swap)
		swap, err = raw.PutIfAbsent(t.Context(), b("a"), b("2"))
		require.NoError(t, err)
		require.Equal(t, Swap{Previous: []byte{}}, swap)
		swap, err = raw.CompareAndSwap(t.Context(), b("a"), nil, b("2"))
		require.NoError(t, err)
		require.Equal(t, Swap{Swapped: true, Previous: []byte{}}, swap)
		swap, err = raw.CompareAndDelete(t.Context(), b("a"), b("3"))
		require.NoError(t, err)
		require.Equal(t, Swap{Previous: b("2")}, swap)
		swap, err = raw.CompareAndDelete(t.Context(), b("a"), b("2"))
		require.NoError(t, err)
		require.Equal(t, Swap{Swapped: true, Previous: b("2")}, swap)
		_, err = raw.Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)

		sent := c.count()
		_, err = db.Raw(Unordered()).CompareAndSwap(t.Context(), b("a"), nil, b("1"))
		require.ErrorIs(t, err, ErrMisuse)
		_, err = raw.CompareAndSwap(t.Context(), nil, nil, b("1"))
		require.ErrorIs(t, err, ErrMisuse)
		require.Equal(t, sent, c.count())
	})
}

// An atomic view does not retry a write whose response was lost. An Unordered view retries it until the deadline.
func TestOnlyUnorderedViewsRetryLostWrites(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw(Unordered()).With(Atomic())
		c.on(ports.VerbRawCompareAndSwap, replyLost)
		_, err := raw.PutIfAbsent(t.Context(), b("a"), b("1"))
		require.ErrorIs(t, err, ErrUnavailable)
		require.NotErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, Unknown, OutcomeOf(err))
		require.False(t, Retryable(err))
		require.Equal(t, 1, c.count(ports.VerbRawCompareAndSwap))

		c.on(ports.VerbRawPut, requestLost)
		err = raw.Put(t.Context(), b("a"), b("1"))
		require.ErrorIs(t, err, ErrUnavailable)
		require.Equal(t, Unknown, OutcomeOf(err))
		require.Equal(t, 1, c.count(ports.VerbRawPut))

		err = db.Raw(Unordered()).Put(t.Context(), b("a"), b("1"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, Unknown, OutcomeOf(err))
		require.Greater(t, c.count(ports.VerbRawPut), 2)

		c.on(ports.VerbRawPut, unsent)
		err = raw.Put(t.Context(), b("a"), b("1"))
		require.ErrorIs(t, err, ErrUnavailable)
		require.Equal(t, NotApplied, OutcomeOf(err), "nothing was sent")

		c.on(ports.VerbRawGet, hung)
		_, err = raw.Get(t.Context(), b("a"))
		require.ErrorIs(t, err, ErrUnavailable)
		require.Equal(t, NotApplied, OutcomeOf(err), "a read writes nothing")
	}, WithDefaultTimeout(2*time.Second))
}

func TestDerivedRawViewChangesNoOther(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		write := raw.With(Access{}.LikeClientGo(), ColumnFamily("write"), HighPriority())
		require.NoError(t, write.Put(t.Context(), b("a"), b("w")))
		_, err := raw.Get(t.Context(), b("a"))
		require.Equal(t, error(ErrNotFound), err)
		v, err := write.With(Atomic()).Get(t.Context(), b("a"))
		require.NoError(t, err)
		require.Equal(t, "w", string(v))
		require.Equal(t, ports.PriorityHigh, c.headers[0].Priority)
		require.Equal(t, ports.PriorityNormal, c.headers[1].Priority)
	})
}

func TestLargeRawValuesAreNotSent(t *testing.T) {
	for limit, opts := range map[int][]ClientOption{64 << 20: nil, 10: {WithLimits(Limits{Value: 10})}} {
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			raw, large := db.Raw(), make([]byte, limit+1)
			_, swapped := raw.CompareAndSwap(t.Context(), b("k"), nil, large)
			_, compared := raw.CompareAndSwap(t.Context(), b("k"), large, nil)
			for _, err := range []error{
				raw.Put(t.Context(), b("k"), large), raw.BatchPut(t.Context(), []KV{{Key: b("k"), Value: large}}),
				swapped, compared,
			} {
				require.ErrorIs(t, err, ErrTooLarge)
				require.Equal(t, NotApplied, OutcomeOf(err))
			}
			require.Zero(t, c.count())
			require.NoError(t, raw.Put(t.Context(), b("k"), make([]byte, 10)))
		}, opts...)
	}
}

// A command that the store does not implement fails with ErrUnsupported. Other commands still work.
func TestUnimplementedCommandIsUnsupported(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbRawCompareAndSwap, unimplemented)
		_, err := db.Raw().CompareAndSwap(t.Context(), b("a"), nil, b("1"))
		require.ErrorIs(t, err, ErrUnsupported)
		require.ErrorIs(t, err, ErrRejected, "as before")
		require.ErrorContains(t, err, "too old")
		require.Equal(t, NotApplied, OutcomeOf(err))
		require.False(t, Retryable(err))
		require.NoError(t, db.Raw().Put(t.Context(), b("a"), b("1")))
	})
}

package app

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNewChecksItsArguments(t *testing.T) {
	for argument, opt := range map[string]ClientOption{
		"WithDefaultTimeout": WithDefaultTimeout(0),
		"WithLimits":         WithLimits(Limits{Entry: -1}),
		"WithTLS":            WithTLS(TLS{CA: "ca", Cert: "cert", Key: "key"}),
		"ports":              WithLogger(nil),
	} {
		p := newCluster(t).ports()
		if argument == "ports" {
			p.Oracle = nil
		}
		_, err := New(p, opt)
		require.ErrorIs(t, err, ErrMisuse)
		var e *Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, argument, e.Argument)
	}
	_, err := New(newCluster(t).ports(), WithLimits(Limits{Key: 1 << 20}))
	require.ErrorIs(t, err, ErrTooLarge)
}

func TestOpenPassesOptionsToDial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		db, err := Open(t.Context(), func(ctx context.Context, conn Connection) (Ports, error) {
			require.Equal(t, TLS{CA: "ca", Cert: "cert", Key: "key"}, *conn.TLS)
			deadline, ok := ctx.Deadline()
			require.True(t, ok, "bounded by the default timeout")
			require.Equal(t, 3*time.Second, time.Until(deadline))
			return c.ports(), nil
		}, WithTLS(TLS{CA: "ca", Cert: "cert", Key: "key"}), WithDefaultTimeout(3*time.Second))
		require.NoError(t, err)
		put(t, db, "a=1")
		require.NoError(t, db.Close(t.Context()))
		require.True(t, c.closed)
	})
}

func TestOpenReportsOptionAndDialErrors(t *testing.T) {
	never := func(context.Context, Connection) (Ports, error) {
		t.Error("dialled in spite of wrong options")
		return Ports{}, nil
	}
	var none context.Context
	_, err := Open(none, never)
	require.ErrorIs(t, err, ErrMisuse)
	_, err = Open(t.Context(), never, WithDefaultTimeout(-1))
	require.ErrorIs(t, err, ErrMisuse)

	dialling := func(result error) error {
		_, err := Open(t.Context(), func(context.Context, Connection) (Ports, error) { return Ports{}, result })
		return err
	}
	down := errors.New("PD endpoint 10.0.0.1:2379: refused")
	err = dialling(down)
	require.ErrorIs(t, err, ErrUnavailable)
	require.ErrorIs(t, err, down)
	require.EqualError(t, err, "tikvx: open: unavailable: PD endpoint 10.0.0.1:2379: refused")
	require.ErrorIs(t, dialling(misuse("open", "endpoints", "none")), ErrMisuse)

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := Open(ctx, func(ctx context.Context, _ Connection) (Ports, error) {
			<-ctx.Done()
			return Ports{}, down
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, ErrUnavailable)
		require.ErrorIs(t, err, down)
		require.ErrorContains(t, err, "10.0.0.1:2379")
	})
}

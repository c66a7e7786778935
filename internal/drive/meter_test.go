package drive

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func withMeter(m *Meter) context.Context {
	return context.WithValue(context.Background(), MeterKey{}, m)
}

func TestBackgroundOperationDoesNotChargeAReusedTally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		d.UseMeters()
		var call, outer Meter
		_, err := fakePool(d).HostFor(withMeter(&call), func(m *fakeMachine) { m.init(3, 3) })
		require.NoError(t, err)
		synctest.Wait()
		requests := f.take()
		requests[0].reply()
		synctest.Wait()
		d.EndMeter(&call, &outer, func(*Spending) {})
		requests[1].reply()
		requests[2].reply()
		synctest.Wait()
		require.Equal(t, 1, outer.Read().Requests)
		require.Equal(t, 2, call.Read().Requests)
		closeDriver(t, d)
	})
}

func TestEachCallCountsItsOwnReplicas(t *testing.T) {
	d, f := startDriver(nil)
	d.UseMeters()
	f.submit = request.reply
	pool := rawPool(d)
	for range 10 {
		var first, second, outer Meter
		var replicas []int
		read := func(s *Spending) { replicas = append(replicas, s.Replicas) }
		for _, nested := range []*Meter{&first, &second} {
			get(t, d, pool, withMeter(nested))
			d.EndMeter(nested, &outer, read)
			get(t, d, pool, withMeter(&outer))
		}
		d.EndMeter(&outer, nil, read)
		require.Equal(t, []int{1, 1, 3}, replicas)
	}
	closeDriver(t, d)
}

package sim_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Every method that takes a store or region ID reports an unknown ID. It returns false or nil, or panics with a clear
// message for a store.
func TestUnknownIDsAreReported(t *testing.T) {
	methods := reflect.TypeFor[*sim.World]()
	for i := range methods.NumMethod() {
		m := methods.Method(i)
		for at := 1; at < m.Type.NumIn(); at++ {
			for _, number := range []any{ports.StoreID(0), ports.StoreID(4), ports.StoreID(1 << 63), ports.RegionID(99)} {
				if reflect.TypeOf(number) != m.Type.In(at) {
					continue
				}
				t.Run(fmt.Sprintf("%s %d %d", m.Name, at, number), func(t *testing.T) { callWithUnknownID(t, m, at, number) })
			}
		}
	}
}

// callWithUnknownID calls a method with an unknown ID as argument at, and with valid IDs elsewhere.
func callWithUnknownID(t *testing.T, m reflect.Method, at int, id any) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	args := []reflect.Value{reflect.ValueOf(w)}
	for i := 1; i < m.Type.NumIn() && !(m.Type.IsVariadic() && i == m.Type.NumIn()-1); i++ {
		arg := reflect.Zero(m.Type.In(i))
		switch {
		case i == at:
			arg = reflect.ValueOf(id)
		case arg.Type() == reflect.TypeFor[ports.StoreID]():
			arg = reflect.ValueOf(ports.StoreID(1))
		case arg.Type() == reflect.TypeFor[ports.RegionID]():
			arg = reflect.ValueOf(w.Regions()[0].ID)
		case arg.Type() == reflect.TypeFor[*sim.Client]():
			arg = reflect.ValueOf(w.Client("c"))
		}
		args = append(args, arg)
	}
	defer func() {
		if r := recover(); r != nil {
			require.IsType(t, ports.StoreID(0), id, r)
			require.Equal(t, fmt.Sprintf("sim: there is no store %d: the cluster has stores 1 to 3", id), r)
		}
	}()
	results := m.Func.Call(args)
	require.NotEmpty(t, results, "the method neither panics nor returns a result")
	for _, r := range results {
		require.True(t, r.IsZero(), "%v", r)
	}
}

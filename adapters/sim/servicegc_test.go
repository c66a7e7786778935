package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports/porttest"
)

func TestServiceGCContract(t *testing.T) {
	w, err := New(Config{NoGCStates: true})
	require.NoError(t, err)
	c := w.Client("client")
	porttest.ServiceGC(t, &porttest.ServiceGCRig{Clock: c, Step: w.Step, Calls: c, Now: w.Reserve(1)})
}

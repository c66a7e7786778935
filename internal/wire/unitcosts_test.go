package wire

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestUnitCosts(t *testing.T) {
	want := ports.DefaultUnitCosts()
	require.Equal(t, &want, ParseUnitCosts([]byte(`{"ltb-max-wait-duration":"30s"}`)))
	want.Read, want.WriteByte = 2+0.7*10, 0
	require.Equal(t, &want, ParseUnitCosts([]byte(
		`{"request-unit":{"read-base-cost":2,"read-per-batch-base-cost":10,"write-cost-per-byte":0}}`)))
	want = ports.UnitCosts{Read: 1, ReadByte: 2, ReadCPU: 3, Write: 4, WriteByte: 5}
	require.Equal(t, &want, ParseUnitCosts(FormatUnitCosts(want)))
	for _, malformed := range []string{"", "[]", `{"request-unit":{"write-base-cost":-1}}`} {
		require.Nil(t, ParseUnitCosts([]byte(malformed)), malformed)
	}
	require.Nil(t, FormatUnitCosts(ports.UnitCosts{Read: math.NaN()}))
}

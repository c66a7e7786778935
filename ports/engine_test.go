package ports_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestEngineFollowsLabels(t *testing.T) {
	for labels, want := range map[[2]string]ports.Engine{
		{"", ""}: ports.EngineTiKV, {"tikv", "write"}: ports.EngineTiKV, {"tiflash", ""}: ports.EngineTiFlash,
		{"tiflash", "write"}: ports.EngineTiFlashWrite, {"tiflash_compute", ""}: ports.EngineTiFlashCompute,
	} {
		s := ports.Store{Labels: []ports.Label{{Key: "engine_role", Value: labels[1]}, {Key: "engine", Value: labels[0]}}}
		require.Equal(t, want, s.Engine(), labels)
	}
}

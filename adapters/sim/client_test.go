package sim

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Ended client processes are freed, and are not chosen as targets of partitions. This matters because a served cluster
// creates a process for each stream.
func TestClosedClientsAreForgotten(t *testing.T) {
	s := newHarness(t, Config{Seed: 7, Faults: AllFaults})
	for i := range 1000 {
		ended := s.w.Client("ended")
		ended.Timestamp(s.w.Now().Add(time.Second), ports.Tok{}, s)
		if i%2 == 0 {
			ended.Close()
		} else {
			ended.Crash()
		}
		s.w.Run(s.w.Now().Add(2*time.Second), nil)
	}
	require.LessOrEqual(t, len(s.w.network.Clients), 2, "the live client and the last ended one")
	require.Equal(t, []*Client{s.c}, s.w.network.Living(), "only the live client can be partitioned")
}

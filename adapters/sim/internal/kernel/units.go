package kernel

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// OperatorTime is the unit of time that a PD operator takes to run on a region.
const OperatorTime = 4 * HeartbeatTime

// The units of simulated delays. A delay is a unit multiplied by a factor from the chooser.
const (
	TravelTime    = ports.Instant(50 * time.Microsecond)
	ExecuteTime   = ports.Instant(20 * time.Microsecond)
	SlowTime      = ports.Instant(200 * time.Millisecond)
	LateTime      = ports.Instant(time.Second)
	HeartbeatTime = ports.Instant(2 * time.Millisecond)
	ElectionTime  = ports.Instant(500 * time.Millisecond)
	MergeTime     = ports.Instant(2 * time.Millisecond)
)

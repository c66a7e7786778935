// Package lifetime validates the durations that decide how long data lives.
package lifetime

import "time"

// bareLimit exceeds the seconds of three years, and the milliseconds of a day.
const bareLimit = 100 * time.Millisecond

// Problem returns why d is no valid lifetime, or "". It rejects a negative d, and one that is probably a number without
// a unit: Go takes the constant 3600 for that many nanoseconds. Zero is left to the caller.
func Problem(d time.Duration) string {
	switch {
	case d < 0:
		return "must not be negative"
	case d < bareLimit && d%time.Millisecond != 0:
		return "it is only " + d.String() + ", because a bare number counts as nanoseconds; multiply it by a unit " +
			"such as time.Second, or round a computed duration up"
	}
	return ""
}

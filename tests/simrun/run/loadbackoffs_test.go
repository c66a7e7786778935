package run

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestOnlyADocumentedLoadBackoffExtendsAStep(t *testing.T) {
	type retry struct{ attempt, backoff time.Duration }
	for name, test := range map[string]struct {
		wait    string
		retries []retry
		want    time.Duration
	}{
		"two slow attempts":    {"flush", []retry{{100, 1}, {200, 400}}, 400},
		"several backoffs":     {"flush", []retry{{100, 1}, {100, 300}, {100, 200}}, 300},
		"first retry":          {"flush", []retry{{100, 100}}, 0},
		"one slow attempt":     {"flush", []retry{{10, 1}, {200, 400}}, 0},
		"quick attempt":        {"flush", []retry{{200, 1}, {10, 400}}, 0},
		"too long":             {"flush", []retry{{100, 1}, {100, 401}}, 0},
		"ordinary transaction": {"regionMiss", []retry{{100, 1}, {200, 400}}, 0},
	} {
		var step loadRetries
		var now ports.Instant
		for _, r := range test.retries {
			now = now.Add(r.attempt)
			step.record(app.Pause{Reason: test.wait, Elapsed: r.attempt}, now)
			now = now.Add(r.backoff)
			step.record(app.Pause{Reason: "txnRetry", Elapsed: r.backoff}, now)
		}
		require.Equal(t, test.want, step.longestBackoff, name)
	}
}

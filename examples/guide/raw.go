package guide

import (
	"context"
	"time"

	"github.com/tikvx/tikvx"
)

// saveSession stores a session that expires after an hour.
func saveSession(ctx context.Context, db *tikvx.Client, token string, user []byte) error {
	return db.Raw().Put(ctx, []byte("session/"+token), user, tikvx.TTL(time.Hour))
}

// claim reports whether the worker is the first to claim a job. It can be repeated after an unknown outcome.
func claim(ctx context.Context, db *tikvx.Client, job, worker string) (bool, error) {
	swap, err := db.Raw().PutIfAbsent(ctx, []byte("claim/"+job), []byte(worker))
	if err != nil {
		return false, err
	}
	return swap.Swapped || string(swap.Previous) == worker, nil
}

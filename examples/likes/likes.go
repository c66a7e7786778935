package main

import (
	"context"
	"errors"
	"strconv"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

var (
	likes  = tuple.Of2[string, string](tuple.New("like")) // post, user → "1"
	totals = tuple.Of1[string](tuple.New("total"))        // post → number of likes
)

// like records that a user likes a post, and returns the post's total. Each user counts once.
func like(ctx context.Context, db *tikvx.Client, post, user string) (int, error) {
	return db.UpdateValue(ctx, func(ctx context.Context, tx *tikvx.Txn) (int, error) {
		v, err := tx.Get(ctx, totals.Key(post))
		if errors.Is(err, tikvx.ErrNotFound) {
			v = []byte("0")
		} else if err != nil {
			return 0, err
		}
		total, err := strconv.Atoi(string(v))
		if err != nil {
			return 0, err
		}
		if liked, err := tx.Exists(ctx, likes.Key(post, user)); err != nil || liked {
			return total, err
		}
		total++
		return total, errors.Join(
			tx.Put(likes.Key(post, user), []byte("1")),
			tx.Put(totals.Key(post), []byte(strconv.Itoa(total))),
		)
	})
}

package parity

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
)

// informed is a transaction, and the value that it was told last for each key; "" is absent.
type informed struct {
	tx   *app.Txn
	told map[string]string
}

// call reads or locks keys in one of the ways there are.
func (in *informed) call(ctx context.Context, how string, keys []string) (err error) {
	var pairs app.Pairs
	switch list := byteKeys(keys...); how {
	case "lock":
		_, err = in.tx.Lock(ctx, list)
		return err
	case "existence":
		_, err = in.tx.Lock(ctx, list, app.CheckExistence())
		return err
	case "get":
		pairs, err = in.tx.BatchGet(ctx, list)
	case "for update":
		pairs, err = in.tx.BatchGetForUpdate(ctx, list)
	case "if exists":
		pairs, err = in.tx.BatchGetForUpdate(ctx, list, app.OnlyIfExists())
	}
	if err != nil {
		return err
	}
	for _, k := range keys {
		value, _ := pairs.Get([]byte(k))
		in.told[k] = string(value)
	}
	return nil
}

// tryToSet writes or deletes a key unless it is locked, and reports whether it did.
func tryToSet(ctx context.Context, db *app.Client, key, value string) bool {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, byteKeys(key), app.NoWait()); err != nil {
			return err
		}
		if value == "" {
			return tx.Delete([]byte(key))
		}
		return write(tx, key+"="+value)
	}, app.Pessimistic()) == nil
}

// However a pessimistic transaction has read and locked keys, it overwrites only the value that it was told last.
func TestOnlyKnownValuesAreOverwritten(t *testing.T) {
	type step struct {
		how, value string
		keys       []string
		statement  bool
	}
	hows := []string{"other", "if exists", "other", "get", "existence", "lock", "for update", "other"}
	steps := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) step {
		return step{
			rapid.SampledFrom(hows).Draw(r, "how"), rapid.SampledFrom([]string{"1", "", "2"}).Draw(r, "value"),
			rapid.SampledFrom([][]string{{"a"}, {"z"}, {"a", "z"}}).Draw(r, "keys"), rapid.Bool().Draw(r, "statement"),
		}
	}), 3, 8)
	rapid.Check(t, func(r *rapid.T) {
		c, data := open(t, "m"), map[string]string{}
		for _, script := range rapid.SliceOfN(steps, 10, 10).Draw(r, "transactions") {
			in, err := informed{told: map[string]string{}}, error(nil)
			c.do(func(ctx context.Context) {
				if in.tx, err = c.db.Begin(ctx, app.Pessimistic()); err != nil {
					return
				}
				defer in.tx.Rollback(ctx)
				for _, s := range script {
					switch {
					case err != nil:
					case s.how == "other":
						if tryToSet(ctx, c.db, s.keys[0], s.value) {
							data[s.keys[0]] = s.value
						}
					case s.statement:
						err = in.tx.Statement(ctx, func(ctx context.Context) error { return in.call(ctx, s.how, s.keys) })
					default:
						err = in.call(ctx, s.how, s.keys)
					}
				}
				if err = errors.Join(err, in.tx.Delete([]byte("a"))); err == nil {
					_, err = in.tx.Commit(ctx)
				}
			})
			if err != nil {
				require.ErrorIs(r, err, app.ErrConflict)
				continue
			}
			if told, ok := in.told["a"]; ok {
				require.Equal(r, data["a"], told, "%+v", script)
			}
			data["a"] = ""
		}
	})
}

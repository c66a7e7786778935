package guide

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
)

// setEmail stores user/ID → email, and the unique index email/EMAIL → ID. It fails with ErrKeyExists if another user
// has the address.
func setEmail(ctx context.Context, db *tikvx.Client, id, email string) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		switch old, err := tx.Get(ctx, []byte("user/"+id)); {
		case errors.Is(err, tikvx.ErrNotFound): // a new user has no index entry
		case err != nil:
			return err
		case string(old) == email:
			return nil
		default:
			if err := tx.Delete([]byte("email/" + string(old))); err != nil {
				return err
			}
		}
		return errors.Join(tx.Put([]byte("user/"+id), []byte(email)), tx.Insert([]byte("email/"+email), []byte(id)))
	})
}

// userByEmail returns the ID of the user who has the address, or ErrNotFound.
func userByEmail(ctx context.Context, s *tikvx.Snapshot, email string) (string, error) {
	id, err := s.Get(ctx, []byte("email/"+email))
	return string(id), err
}

package guide

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

var (
	users  = tuple.Of1[string](tuple.New("user"))  // ID → email
	emails = tuple.Of1[string](tuple.New("email")) // email → ID
)

// setEmail fails with ErrKeyExists if another user has the address.
func setEmail(ctx context.Context, db *tikvx.Client, id, email string) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		switch old, err := tx.Get(ctx, users.Key(id)); {
		case errors.Is(err, tikvx.ErrNotFound): // a new user has no index entry
		case err != nil:
			return err
		case string(old) == email:
			return nil
		default:
			if err := tx.Delete(emails.Key(string(old))); err != nil {
				return err
			}
		}
		return errors.Join(tx.Put(users.Key(id), []byte(email)), tx.Insert(emails.Key(email), []byte(id)))
	})
}

// userByEmail returns the ID of the user who has the address, or ErrNotFound.
func userByEmail(ctx context.Context, r tikvx.Reader, email string) (string, error) {
	id, err := r.Get(ctx, emails.Key(email))
	return string(id), err
}

// takenEmail returns the address that a commit could not insert. It reports false for an error with any other cause.
func takenEmail(err error) (email string, ok bool) {
	var e *tikvx.Error
	if !errors.As(err, &e) || e.Code != tikvx.ErrKeyExists {
		return "", false
	}
	email, err = emails.Parse(e.Key) // fails for a key of another index
	return email, err == nil
}

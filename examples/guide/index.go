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

// SetEmail sets a user's address, and keeps a unique index by hand. It fails with ErrKeyExists if another user has the
// address.
//
// To find a record by something other than its ID, store a second key that leads to the record: an index entry. Write
// the record and its index entry in the same transaction, so that readers always see them agree. Package app/table does
// this for you, also for indexes that are not unique, and can add an index later.
//
// No two users may have the same address. SetEmail therefore uses the address as the key of the index entry, and writes
// the entry with Insert, which lets only one transaction create the key.
func SetEmail(ctx context.Context, db *tikvx.Client, id, email string) error {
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

// TakenEmail returns the address that a commit could not insert. It reports false for an error with any other cause.
//
// The Key field of an ErrKeyExists error is the key that already existed. To find its index, try each index's Parse
// method on this key.
//
// If a transaction violates several unique indexes at once, the error names only one of the keys. To report every
// duplicate to the user, read the index keys with tx.BatchGet before you insert them.
func TakenEmail(err error) (email string, ok bool) {
	var e *tikvx.Error
	if !errors.As(err, &e) || e.Code != tikvx.ErrKeyExists {
		return "", false
	}
	email, err = emails.Parse(e.Key) // fails for a key of another index
	return email, err == nil
}

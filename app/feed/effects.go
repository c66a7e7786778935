package feed

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/feedrecord"
)

// knownEffects is the stored list of effects, as it is while the record has the position at. Only steps change the
// list, so a process reads it only before its first step, and after that of another process.
type knownEffects struct {
	list feedrecord.Effects
	at   position
}

// recordEffects extends the stored list of effects to the keys that the function has written through tx, and returns
// the list. tx has locked the record.
func (f *feed) recordEffects(ctx context.Context, tx *app.Txn) (feedrecord.Effects, error) {
	limits := f.db.Limits()
	list, listKey, hasGrown := f.effects.list, f.EffectsKey(f.key, limits.Key), false
	if listKey == nil {
		return nil, nil
	}
	if f.effects.at != f.Position {
		value, err := tx.Get(ctx, listKey)
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return nil, err
		}
		list = f.DecodeEffects(value)
	}
	for w, err := range tx.Writes(app.KeysOnly()) {
		if err != nil {
			return nil, err
		}
		var isNew bool
		list, isNew = list.With(w.Key)
		hasGrown = hasGrown || isNew
	}
	if !hasGrown {
		return list, nil
	}
	value := f.EncodeEffects(list)
	for len(listKey)+len(value) > limits.Entry && len(list) > 1 {
		list = list.Coarsened(len(list) / 2)
		value = f.EncodeEffects(list)
	}
	return list, tx.Put(listKey, value)
}

// deleteEffectsList deletes the list of effects of the feed with this key. The list can exist without a record, if an
// earlier release has retired the feed.
func deleteEffectsList(ctx context.Context, db *app.Client, tx *app.Txn, key []byte) error {
	for _, listKey := range feedrecord.EffectsKeys(key) {
		if len(listKey) > db.Limits().Key {
			continue
		}
		_, err := tx.GetForUpdate(ctx, listKey)
		if err == nil {
			err = tx.Delete(listKey)
		}
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
	}
	return nil
}

package main

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"sync"

	"github.com/tikvx/tikvx"
)

// The keys of two counters: the items sold, and the reserved numbers of receipts.
const soldKey, receiptsKey = "shop/sold", "shop/receipts"

// receiptBlock is how many numbers of receipts a replica reserves at once.
const receiptBlock = 3

// shop is one replica.
type shop struct {
	db   *tikvx.Client
	peer string

	// receiptsMu guards the reserved numbers: those above lastReceipt, up to maxReceipt.
	receiptsMu              sync.Mutex
	lastReceipt, maxReceipt int

	// cacheMu guards recalled, which caches whether each item was recalled. A recall is final.
	cacheMu  sync.Mutex
	recalled map[string]bool
}

// orderAnywhere places an order, and lets the other replica try if that fails.
func (s *shop) orderAnywhere(ctx context.Context, id string) (string, error) {
	receipt, err := s.order(ctx, id)
	if err != nil {
		return s.callPeer(ctx, "orders", id)
	}
	return receipt, nil
}

func (s *shop) callPeer(ctx context.Context, kind, name string) (string, error) {
	return request(ctx, http.MethodPost, "http://"+s.peer+"/peer/"+kind+"/"+url.PathEscape(name))
}

// order sells one item, and returns the number of its receipt.
func (s *shop) order(ctx context.Context, id string) (string, error) {
	number, err := s.nextReceipt(ctx)
	if err != nil {
		return "", err
	}
	return s.save(ctx, id, strconv.Itoa(number))
}

// save stores an order and returns its receipt. The ID is an idempotency key: a repeated order gets its first receipt.
func (s *shop) save(ctx context.Context, id, receipt string) (string, error) {
	key := []byte("shop/orders/" + id)
	return s.db.UpdateValue(ctx, func(ctx context.Context, tx *tikvx.Txn) (string, error) {
		if first, err := tx.Get(ctx, key); !errors.Is(err, tikvx.ErrNotFound) {
			return string(first), err
		}
		if _, err := add(ctx, tx, soldKey, 1); err != nil {
			return "", err
		}
		return receipt, tx.Put(key, []byte(receipt))
	})
}

// nextReceipt returns a number that no other call gets, on any replica.
func (s *shop) nextReceipt(ctx context.Context) (int, error) {
	s.receiptsMu.Lock()
	defer s.receiptsMu.Unlock()
	if s.lastReceipt >= s.maxReceipt {
		end, err := s.db.UpdateValue(ctx, func(ctx context.Context, tx *tikvx.Txn) (int, error) {
			return add(ctx, tx, receiptsKey, receiptBlock)
		})
		if err != nil {
			return 0, err
		}
		s.lastReceipt, s.maxReceipt = end-receiptBlock, end
	}
	s.lastReceipt++
	return s.lastReceipt, nil
}

// add raises a counter, and returns its new value.
func add(ctx context.Context, tx *tikvx.Txn, key string, n int) (int, error) {
	value, err := tx.Get(ctx, []byte(key))
	if errors.Is(err, tikvx.ErrNotFound) {
		value, err = []byte("0"), nil
	}
	if err != nil {
		return 0, err
	}
	old, err := strconv.Atoi(string(value))
	if err != nil {
		return 0, err
	}
	return old + n, tx.Put([]byte(key), []byte(strconv.Itoa(old+n)))
}

func recallKey(item string) []byte { return []byte("shop/recalls/" + item) }

// status returns "available" or "recalled".
func (s *shop) status(ctx context.Context, item string) (string, error) {
	s.cacheMu.Lock()
	recalled, cached := s.recalled[item]
	s.cacheMu.Unlock()
	if !cached {
		_, err := s.db.Get(ctx, recallKey(item))
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return "", err
		}
		recalled = s.cache(item, err == nil)
	}
	if recalled {
		return "recalled", nil
	}
	return "available", nil
}

// cache stores what a read has found, unless a recall has overtaken that read. It returns the cached value.
func (s *shop) cache(item string, recalled bool) bool {
	s.cacheMu.Lock()
	defer s.cacheMu.Unlock()
	s.recalled[item] = s.recalled[item] || recalled
	return s.recalled[item]
}

// recall withdraws an item. Once it has succeeded, neither replica reports the item as available.
func (s *shop) recall(ctx context.Context, item string) (string, error) {
	err := s.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(recallKey(item), []byte("1")) })
	if err != nil {
		return "", err
	}
	s.cache(item, true)
	return s.callPeer(ctx, "recalls", item)
}

// noteRecall updates the cache after a recall on the other replica.
func (s *shop) noteRecall(_ context.Context, item string) (string, error) {
	s.cache(item, true)
	return "recalled", nil
}

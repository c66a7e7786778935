package kv

import (
	"math"
	"sync"
	"time"
)

// Lock wait times with a special meaning. All others are in milliseconds.
const (
	LockAlwaysWait = int64(math.MaxInt64)
	LockNoWait     = int64(-1)
)

// LockCtx holds the parameters and results of a call that locks keys. The zero value waits without a limit.
type LockCtx struct {
	// ForUpdateTS is the timestamp after which another transaction's write of a key is a write conflict.
	ForUpdateTS uint64
	// WaitStartTime is the time from which the lock wait time counts.
	WaitStartTime time.Time
	// ReturnValues and CheckExistence make a pessimistic lock call fill in Values.
	ReturnValues, CheckExistence bool
	// LockOnlyIfExists leaves absent keys unlocked. It needs ReturnValues.
	LockOnlyIfExists bool
	// InShareMode makes a pessimistic lock call take shared locks, which need TiKV 8.5.6; see tikvx.Shared.
	InShareMode bool
	// AllowSharedLockUpgrade lets a call without InShareMode make the transaction's shared locks exclusive.
	// AllowSharedLockPrimary lets a shared lock be the transaction's first pessimistic lock. After one successful shared
	// call with AllowSharedLockPrimary, all calls may upgrade. Both need TiKV's master branch.
	AllowSharedLockUpgrade, AllowSharedLockPrimary bool
	// Values maps each key to its result. The lock call holds ValuesLock while it writes to the map.
	Values     map[string]ReturnedValue
	ValuesLock sync.Mutex

	// limited is set if waitTime applies.
	limited  bool
	waitTime int64
}

// ReturnedValue is the result of a lock call for one key.
type ReturnedValue struct {
	Value  []byte
	Exists bool
	// AlreadyLocked is set if an earlier call of the transaction has locked the key. The other fields are then zero.
	AlreadyLocked bool
}

// NewLockCtx returns the parameters of a call that waits for lockWaitTime milliseconds from waitStartTime on.
func NewLockCtx(forUpdateTS uint64, lockWaitTime int64, waitStartTime time.Time) *LockCtx {
	return &LockCtx{ForUpdateTS: forUpdateTS, WaitStartTime: waitStartTime, limited: true, waitTime: lockWaitTime}
}

// LockWaitTime returns the lock wait time.
func (c *LockCtx) LockWaitTime() int64 {
	if !c.limited {
		return LockAlwaysWait
	}
	return c.waitTime
}

// InitReturnValues makes the lock call return the keys' values. capacity is the expected number of keys.
func (c *LockCtx) InitReturnValues(capacity int) {
	c.ReturnValues = true
	c.initValues(capacity)
}

// InitCheckExistence makes the lock call report whether each key exists. capacity is the expected number of keys.
func (c *LockCtx) InitCheckExistence(capacity int) {
	c.CheckExistence = true
	c.initValues(capacity)
}

func (c *LockCtx) initValues(capacity int) {
	if c.Values == nil {
		c.Values = make(map[string]ReturnedValue, capacity)
	}
}

// GetValueNotLocked returns the value of a key, and false if the key was already locked.
func (c *LockCtx) GetValueNotLocked(key []byte) ([]byte, bool) {
	result := c.Values[string(key)]
	return result.Value, !result.AlreadyLocked
}

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

// controlled returns the body of a response of the control API.
func controlled(response *http.Response, err error) []byte {
	ok(err)
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))
	if response.StatusCode != http.StatusOK {
		panic(string(text))
	}
	return text
}

func post(path, body string) {
	controlled(http.Post(*control+"/api/"+path, "application/json", strings.NewReader(body)))
}

// beginOutage makes all stores hang or crash, or freezes PD.
func beginOutage(kind string) {
	if kind == "freeze" {
		post("pd/freeze", "")
		return
	}
	for store := range 3 {
		post(fmt.Sprintf("stores/%d/%s", store+1, kind), "")
	}
}

// strike makes a call under one line of a fault script, and heals the cluster. It panics if the fault has not happened.
func strike(line string, call func() any) (result string) {
	post("script", fmt.Sprintf(`{"line": %q}`, line))
	result = describe(call())
	var state struct{ Script []struct{ Struck int } }
	ok(json.Unmarshal(controlled(http.Get(*control+"/api/state")), &state))
	if len(state.Script) != 1 || state.Script[0].Struck == 0 {
		panic("no request matches " + line)
	}
	post("heal", "")
	return result
}

// faultedCall is a call on a key of its own, which has the value "old".
type faultedCall struct {
	label string
	// request is the condition of a fault script that selects the request to strike.
	request string
	call    func() any
	// read returns the key's value.
	read func() []byte
}

var oldValue, newValue = []byte("old"), []byte("new")

// requestOf returns the condition for a key's first request with this verb, or with any if verb is empty. The two
// clients send different commands for a get.
func requestOf(key []byte, verb string) string {
	if verb == "" {
		return fmt.Sprintf("key=%q", key)
	}
	return fmt.Sprintf("key=%q verb=%s", key, verb)
}

func pair[T any](result T, err error) any {
	if err != nil {
		return err
	}
	return describe(result) + " <nil>"
}

// faultedRawCalls prepares the raw calls of a client, on keys with this prefix.
func faultedRawCalls(c *rawkv.Client, prefix, mode string) (calls []faultedCall) {
	add := func(label, verb string, call func(key []byte) any) {
		key := []byte(prefix + mode + label)
		ok(c.Put(ctx, key, oldValue))
		calls = append(calls, faultedCall{
			label: mode + " " + label, request: requestOf(key, verb),
			call: func() any { return call(key) }, read: func() []byte { return must(c.Get(ctx, key)) },
		})
	}
	add("put", "RawPut", func(key []byte) any { return c.Put(ctx, key, newValue) })
	add("delete", "RawDelete", func(key []byte) any { return c.Delete(ctx, key) })
	add("batch put", "RawBatchPut", func(key []byte) any { return c.BatchPut(ctx, [][]byte{key}, [][]byte{newValue}) })
	add("batch delete", "RawBatchDelete", func(key []byte) any { return c.BatchDelete(ctx, [][]byte{key}) })
	add("get", "", func(key []byte) any { return pair(c.Get(ctx, key)) })
	return calls
}

// faultedTxnCalls prepares the transactional calls of a client, on keys with this prefix.
func faultedTxnCalls(c *txnkv.Client, prefix string) (calls []faultedCall) {
	add := func(label, verb string, call func(txn *txnkv.KVTxn, key []byte) any) {
		key, writer := []byte(prefix+label), write(c)
		ok(writer.Set(key, oldValue))
		ok(writer.Commit(ctx))
		calls = append(calls, faultedCall{
			label: label, request: requestOf(key, verb),
			call: func() any { return call(write(c), key) }, read: func() []byte { return must(get(write(c), key)) },
		})
	}
	commit := func(txn *txnkv.KVTxn, key []byte) any {
		ok(txn.Set(key, newValue))
		return txn.Commit(ctx)
	}
	add("get", "", func(txn *txnkv.KVTxn, key []byte) any { return pair(get(txn, key)) })
	add("iter", "Scan", func(txn *txnkv.KVTxn, key []byte) any {
		it, err := txn.Iter(key, kv.NextKey(key))
		return pair(drain(it, err, 1))
	})
	add("prewrite", "Prewrite", commit)
	add("commit", "Commit", commit)
	add("lock", "PessimisticLock", func(txn *txnkv.KVTxn, key []byte) any {
		txn.SetPessimistic(true)
		if err := txn.LockKeys(ctx, kv.NewLockCtx(txn.StartTS(), kv.LockAlwaysWait, time.Now()), key); err != nil {
			return err
		}
		return commit(txn, key)
	})
	return calls
}

// faultedCalls prepares the calls that a client repeats after a fault, with new clients.
func faultedCalls(pd []string, prefix string) []faultedCall {
	calls := faultedTxnCalls(openTxn(pd), prefix)
	calls = append(calls, faultedRawCalls(openRaw(pd), prefix, "raw")...)
	return append(calls, faultedRawCalls(openRaw(pd).SetAtomicForCAS(true), prefix, "atomic raw")...)
}

// passingFault returns the part in which one request of each call meets an action of a fault script, such as the crash
// of its store. The other stores go on, as in a rolling restart.
func passingFault(action string) func(pd []string) {
	return func(pd []string) {
		c, key := openRaw(pd).SetAtomicForCAS(true), []byte("swap")
		ok(c.Put(ctx, key, oldValue))
		for _, f := range append(faultedCalls(pd, ""), faultedCall{
			label: "raw swap", request: "verb=RawCompareAndSwap",
			read: func() []byte { return must(c.Get(ctx, key)) },
			call: func() any {
				_, swapped, err := c.CompareAndSwap(ctx, key, oldValue, newValue)
				return pair(swapped, err)
			},
		}) {
			show(action+" during a "+f.label, strike(action+" "+f.request, f.call), "leaves", f.read())
		}
	}
}

// runPassingOutages begins calls during an outage of all stores or of PD, and ends the outage while they wait.
func runPassingOutages(pd []string) {
	for _, kind := range []string{"hang", "crash", "freeze"} {
		calls := faultedCalls(pd, kind)
		beginOutage(kind)
		results := make([]pending, len(calls))
		for i, f := range calls {
			results[i] = start(f.call)
		}
		show(kind+" blocks a call", results[0].within(headStart))
		post("heal", "")
		for i, f := range calls {
			show(kind+" ends during a "+f.label, <-results[i], "leaves", f.read())
		}
	}
}

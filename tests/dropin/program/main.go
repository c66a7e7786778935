// Command program is written for client-go, and is built both against it and against the module clientgo.
//
// "program PART PD" prints one line "label: result" for each call of a part. Equal seeds make equal calls. Most parts
// first delete all keys. "program bank PD" transfers money until its standard input ends, and audits the result.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

var ctx = context.Background()

var (
	seeds    = flag.Int("seeds", 80, "the number of sequences of random calls")
	hangs    = flag.Bool("hangs", false, "shorten the deadline of the calls in which client-go hangs")
	keyspace = flag.Bool("keyspace", false, "use the default keyspace of API v2")
	spare    = flag.Bool("spare", false, "omit the calls with which client-go crashes a real TiKV, or leaves it unusable")
	control  = flag.String("control", "", "the URL of the control port of tikvx serve, for outages")
)

func main() {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	flag.Parse()
	map[string]func(pd []string){
		"txn": runTxn, "raw": runRaw, "bank": runBank, "txn-extremes": runTxnExtremes, "raw-extremes": runRawExtremes,
		"concurrent": runConcurrent, "hang": outage("hang"), "crash": outage("crash"), "freeze": outage("freeze"),
		"passing-crash": passingFault("crash"), "passing-transfer": passingFault("transfer"),
		"passing-busy": passingFault("busy"), "passing-outages": runPassingOutages, "mock": runMock, "offline": runOffline,
	}[flag.Arg(0)](flag.Args()[1:])
}

func apiVersion() kvrpcpb.APIVersion {
	if *keyspace {
		return kvrpcpb.APIVersion_V2
	}
	return kvrpcpb.APIVersion_V1
}

func openTxn(pd []string) *txnkv.Client {
	return must(txnkv.NewClient(pd, txnkv.WithAPIVersion(apiVersion())))
}

func openRaw(pd []string) *rawkv.Client {
	return must(rawkv.NewClientWithOpts(ctx, pd, rawkv.WithAPIVersion(apiVersion()),
		rawkv.WithGRPCDialOptions(grpc.WithUserAgent("dropin"))))
}

// show prints the results of a call. It distinguishes nil from empty, and prints an error as its kind.
func show(label string, results ...any) {
	for i, r := range results {
		results[i] = describe(r)
	}
	fmt.Println(label+":", results)
}

func describe(result any) string {
	switch r := result.(type) {
	case []byte:
		if r == nil {
			return "nil"
		}
		return fmt.Sprintf("%.20q/%d", r, len(r))
	case [][]byte:
		items := []string{fmt.Sprint("nil=", r == nil)}
		for _, item := range r {
			items = append(items, describe(item))
		}
		return fmt.Sprint(items)
	case map[string][]byte:
		items := []string{fmt.Sprint("nil=", r == nil)}
		for key, value := range r {
			items = append(items, fmt.Sprintf("%q=%s", key, describe(value)))
		}
		slices.Sort(items)
		return fmt.Sprint(items)
	case error:
		return kind(r)
	}
	return fmt.Sprint(result)
}

// kind describes an error by the properties that programs test: its identity, its type or the start of its text.
func kind(err error) string {
	var conflict *tikverr.ErrWriteConflict
	switch {
	case err == tikverr.ErrNotExist, err == tikverr.ErrInvalidTxn, err == tikverr.ErrCannotSetNilValue:
		return "identical to " + err.Error()
	case errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet), errors.Is(err, tikverr.ErrLockWaitTimeout):
		return "matches " + err.Error()
	case errors.As(err, &conflict):
		return fmt.Sprintf("%.16s later=%t", err.Error(), conflict.ConflictCommitTs > conflict.StartTs)
	case errors.As(err, new(*tikverr.ErrDeadlock)):
		return "deadlock"
	case errors.Is(err, context.Canceled):
		return "cancelled"
	}
	return "error"
}

func ok(err error) {
	if err != nil {
		panic(fmt.Sprintf("%+v", err))
	}
}

func must[T any](v T, err error) T {
	ok(err)
	return v
}

// draws makes the random choices of one seed.
type draws struct{ *rand.Rand }

func newDraws(seed int) draws { return draws{rand.New(rand.NewPCG(uint64(seed), 1))} }

// key returns one of about a hundred keys, among them the bounds of regions and keys with the least and greatest bytes.
func (d draws) key() []byte {
	key := []byte{"abcdefgh"[d.IntN(8)]}
	for range d.IntN(3) {
		key = append(key, "\x00m\xff"[d.IntN(3)])
	}
	return key
}

func (d draws) keys(most int) (keys [][]byte) {
	for range d.IntN(most + 1) {
		keys = append(keys, d.key())
	}
	return keys
}

// bound returns a key, or sometimes nil.
func (d draws) bound() []byte {
	if d.IntN(5) == 0 {
		return nil
	}
	return d.key()
}

// value returns a short value, which TiKV keeps in the write record, or sometimes a long one.
func (d draws) value() []byte {
	return slices.Repeat(fmt.Append(nil, d.IntN(100)), []int{1, 1, 1, 300}[d.IntN(4)])
}

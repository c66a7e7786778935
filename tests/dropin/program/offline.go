package main

import (
	"fmt"
	"math"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/util/codec"
)

// runOffline makes the calls that need no store.
func runOffline([]string) {
	for _, path := range []string{
		"tikv://a:1,b:2", "TIKV://a:1/path?disableGC=TRUE&keyspaceName=k&other=1", "tikv://?disableGC=false",
		"tikv://a:1?disableGC=1&keyspaceName=k", "http://a:1", "a:1", "", "tikv://%zz",
	} {
		endpoints, disableGC, keyspace, err := config.ParsePath(path)
		show(fmt.Sprintf("path %q", path), endpoints, disableGC, keyspace, fmt.Sprint(err))
	}
	for _, security := range []config.Security{{}, {ClusterSSLCert: "absent"}, {ClusterSSLCA: "absent"}} {
		converted, err := security.ToTLSConfig()
		show("TLS", converted == nil, fmt.Sprint(err))
	}
	for _, err := range []error{
		tikverr.ErrTiKVStaleCommand, tikverr.ErrTiKVMaxTimestampNotSynced, tikverr.ErrRegionDataNotReady,
		tikverr.ErrRegionNotInitialized, tikverr.ErrRegionRecoveryInProgress, tikverr.ErrIsWitness,
		tikverr.ErrTiDBShuttingDown, tikverr.ErrQueryInterrupted, tikverr.ErrTiFlashServerTimeout,
		tikverr.ErrTiFlashServerBusy, tikverr.ErrRegionFlashbackInProgress, tikverr.ErrRegionFlashbackNotPrepared,
		&tikverr.ErrKeyExist{AlreadyExist: &kvrpcpb.AlreadyExist{}}, &tikverr.ErrTokenLimit{StoreID: 7},
		&tikverr.ErrAssertionFailed{AssertionFailed: &kvrpcpb.AssertionFailed{}},
	} {
		show("error", err.Error(), tikverr.IsErrKeyExist(err))
	}
	for _, v := range []int64{math.MinInt64, -300, -1, 0, 1, 127, 128, math.MaxInt64} {
		show("ordered number", codec.EncodeIntToCmpUint(v), codec.DecodeCmpUintToInt(uint64(v)))
		for _, encoded := range [][]byte{
			codec.EncodeInt(nil, v), codec.EncodeIntDesc([]byte("p"), v), codec.EncodeVarint(nil, v),
			codec.EncodeUint(nil, uint64(v)), codec.EncodeUintDesc(nil, uint64(v)), codec.EncodeUvarint(nil, uint64(v)),
		} {
			showDecoded(encoded)
		}
	}
	for seed := range *seeds {
		d := newDraws(seed)
		data := make([]byte, seed%20)
		for i := range data {
			data[i] = "\x00a\xff"[d.IntN(3)]
		}
		encoded := append(codec.EncodeBytes(nil, data), d.key()...)
		showDecoded(encoded)
		showDecoded(encoded[:d.IntN(len(encoded))])
		encoded[d.IntN(len(encoded))] = "\x00\xf7\xff"[d.IntN(3)]
		showDecoded(encoded)
	}
}

// showDecoded prints what each decoder makes of b.
func showDecoded(b []byte) {
	rest, data, err := codec.DecodeBytes(b, nil)
	show(fmt.Sprintf("decode %x", b), rest, data, err, fmt.Sprint(codec.DecodeInt(b)), fmt.Sprint(codec.DecodeIntDesc(b)),
		fmt.Sprint(codec.DecodeUint(b)), fmt.Sprint(codec.DecodeUintDesc(b)), fmt.Sprint(codec.DecodeVarint(b)),
		fmt.Sprint(codec.DecodeUvarint(b)))
}

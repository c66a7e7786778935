package limit

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// fillBytes sets every byte string in v to one byte. Each list gets one element.
func fillBytes(v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[[]byte]():
		v.SetBytes([]byte{1})
	case v.Type() == reflect.TypeFor[ports.Lock](): // recursive, and never charged
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fillBytes(field)
		}
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillBytes(v.Index(0))
	}
}

// A new command needs a case in SizeOf if it writes, a case in sizeOfReply if it reads, or an entry in this list.
func TestEveryCommandIsChargedBySizeOrExempt(t *testing.T) {
	exempt := []ports.Verb{
		ports.VerbBatchRollback, ports.VerbCheckTxnStatus, ports.VerbResolveLock, ports.VerbTxnHeartBeat,
		ports.VerbPessimisticLock, ports.VerbPessimisticRollback, ports.VerbCheckSecondaryLocks, ports.VerbScanLock,
		ports.VerbBufferBatchGet, ports.VerbMvccGetByKey, ports.VerbMvccGetByStartTS, ports.VerbRawDeleteRange,
		ports.VerbRawGetKeyTTL, ports.VerbRawChecksum,
		ports.VerbDeleteRange, ports.VerbPrepareFlashbackToVersion, ports.VerbFlashbackToVersion, ports.VerbSplitRegion,
	}
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		req, reply := ports.NewRequest(v), ports.NewReply(v)
		fillBytes(reflect.ValueOf(req).Elem())
		fillBytes(reflect.ValueOf(reply).Elem())
		size := sizeOfReply(reply)
		if v.Proposes() && v != ports.VerbRawCoprocessor { // a plug-in reports its result, and not its writes
			size = SizeOf(req)
		}
		require.Equal(t, v.StoreLevel() && !v.Opaque() || slices.Contains(exempt, v), size == 0, v.Command().Name)
	}
}

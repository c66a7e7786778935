package wire

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// The bytes in these tests follow kvproto 337d4a91: kvrpcpb.proto and deadlock.proto.

func TestUpgradeIsField15(t *testing.T) {
	encode := func(upgrade bool) []byte {
		return new(Encoder).Append(nil, 1, &ports.Header{}, &ports.PessimisticLockRequest{StartTS: 5, Upgrade: upgrade})
	}
	require.Equal(t, append(encode(false), 15<<3, 1), encode(true))
}

// upgradeReplies has replies with the fields that the pinned kvproto lacks, by their encoding.
var upgradeReplies = map[string]ports.Reply{
	"\x12\x0b\x6a\x09\x0a\x01k\x10\x05\x18\x05\x20\x01": &ports.PessimisticLockReply{Errors: []ports.KeyError{
		{Kind: ports.KeyUpgradeInFlight, Key: []byte("k"), StartTS: 5, LockTS: 5},
	}},
	"\x12\x03\x1a\x01x\x12\x0b\x6a\x09\x0a\x01k\x10\x05\x18\x06\x20\x02": &ports.PessimisticLockReply{
		Errors: []ports.KeyError{
			{Kind: ports.KeyAbort, Text: "x"}, {Kind: ports.KeySecondUpgrader, Key: []byte("k"), StartTS: 5, LockTS: 6},
		},
	},
	"\x12\x07\x72\x05\x0a\x01k\x10\x05": &ports.PessimisticLockReply{Errors: []ports.KeyError{
		{Kind: ports.KeySharedLockLost, Key: []byte("k"), StartTS: 5},
	}},
	"\x1a\x02\x08\x05\x1a\x04\x08\x06\x38\x03": &ports.LockWaitInfoReply{Waits: []ports.WaitFor{
		{Txn: 5}, {Txn: 6, Mode: ports.LockModeUpgrade},
	}},
}

func TestUpgradeErrorsAndLockModes(t *testing.T) {
	for body, reply := range upgradeReplies {
		require.Equal(t, []byte(body), AppendReply(nil, reply))
		got, err := new(Decoder).Decode(reply.Verb(), []byte(body))
		require.NoError(t, err)
		require.Equal(t, reply, got)
	}
}

func TestUnknownUpgradeReasonAndLockMode(t *testing.T) {
	lock, err := new(Decoder).Decode(ports.VerbPessimisticLock, []byte("\x12\x04\x6a\x02\x20\x09"))
	require.NoError(t, err)
	require.Equal(t, ports.KeyErrorOther, lock.(*ports.PessimisticLockReply).Errors[0].Kind)
	waits, err := new(Decoder).Decode(ports.VerbLockWaitInfo, []byte("\x1a\x02\x38\x09"))
	require.NoError(t, err)
	require.Equal(t, []ports.WaitFor{{}}, waits.(*ports.LockWaitInfoReply).Waits)
}

func TestDamagedUpgradeReplies(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		at, value := rapid.IntRange(0, 20).Draw(t, "at"), rapid.Byte().Draw(t, "value")
		for body, reply := range upgradeReplies {
			damaged := bytes.Clone([]byte(body))
			damaged[at%len(damaged)] = value
			decodeAnything(t, reply.Verb(), damaged)
		}
	})
}

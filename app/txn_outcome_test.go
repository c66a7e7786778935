package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTxnIDIsParsedFromTheContentOfAFile(t *testing.T) {
	for _, keyspace := range []string{"", "my-app"} {
		want := TxnID{StartTS: 7, Primary: []byte("k"), Keyspace: keyspace}
		wide := "\xff\xfe"
		for _, c := range want.String() + "\r\n" {
			wide += string(c) + "\x00"
		}
		for _, text := range []string{want.String() + "\n", "\ufeff\n " + want.String() + "\r", wide} {
			got, err := ParseTxnID(text)
			require.NoError(t, err, "%q", text)
			require.Equal(t, want, got, "%q", text)
		}
	}
	for text, cause := range map[string]string{"7-6b-app\n8-6b": "more than one line", "7-6b\xff": "not valid UTF-8"} {
		_, err := ParseTxnID(text)
		require.ErrorIs(t, err, ErrMisuse)
		require.ErrorContains(t, err, cause)
		require.Equal(t, Unknown, OutcomeOf(err))
	}
}

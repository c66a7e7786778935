package pd_test

import (
	"net"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/pd"
)

func TestParseURL(t *testing.T) {
	one, two := []string{"a:1"}, []string{"a:1", "b:2"}
	for text, want := range map[string]pd.URL{
		"tikv://a:1":                        {Endpoints: one},
		" TiKV://a:1,b:2,a:1/?\n":           {Endpoints: two},
		"tikv://[::1]:1,[fd00::2]:2":        {Endpoints: []string{"[::1]:1", "[fd00::2]:2"}},
		"tikv://a:1?keyspace=app":           {Endpoints: one, Keyspace: "app"},
		"tikv://a:1?ca=/run/me@host/a%20b,": {Endpoints: one, CA: "/run/me@host/a b,"},
		"tikv://a:1?ca=a&cert=c&key=k":      {Endpoints: one, CA: "a", Cert: "c", Key: "k"},

		"tikv://a:1,b:2?disableGC=true&keyspaceName=DEFAULT": {Endpoints: two, Keyspace: "DEFAULT"},
		"tikv://a:1?cluster=1&disableGC=False&keyspaceName=": {Endpoints: one},
		"tikv://a:1?keyspaceName=app&keyspace=app":           {Endpoints: one, Keyspace: "app"},
	} {
		got, err := pd.ParseURL(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
}

func TestParseURLSaysWhatIsWrong(t *testing.T) {
	for text, want := range map[string]string{
		"":                                     "does not begin with tikv://",
		"http://me:secret@a:1":                 "does not begin with tikv://",
		"tikv://":                              "no PD endpoint",
		"tikv://?keyspace=app":                 "no PD endpoint",
		"tikv://a:1,b":                         "the usual port of PD is 2379",
		"tikv://::1":                           "[address]:port",
		"tikv://a:1/prefix":                    "has a path",
		"tikv://http://a:1":                    "has a path",
		"tikv://a:1?ca=a#b":                    "has a fragment",
		"tikv://me:secret@a:1":                 "has a user",
		"tikv://me:secret?x@a:1":               "has a user",
		"tikv://me:1/secret@a:1":               "has a user",
		"tikv://a:1?password=secret":           `"password" is unknown; the parameters are keyspace, ca, cert and key`,
		"tikv://a:1?Keyspace=app":              `"Keyspace" is unknown`,
		"tikv://a:1?keyspace=a&keyspace=a":     `"keyspace" is repeated`,
		"tikv://a:1?keyspace=a&keyspaceName=b": "differ",
		"tikv://a:1?keyspaceName=&keyspace=a":  "differ",
		"tikv://a:1?keyspace":                  `"keyspace" is empty`,
		"tikv://a:1?ca=":                       `"ca" is empty`,
		"tikv://a:1?ca=secret%":                "malformed escape",
		"tikv://a:1?ca=a&key=k":                "need each other",
		"tikv://a:1?cert=c&key=k":              `need "ca"`,
		"tikv://a:1?disableGC=1":               "neither true nor false",
	} {
		got, err := pd.ParseURL(text)
		require.ErrorContains(t, err, want, text)
		require.NotContains(t, err.Error(), "secret")
		require.Zero(t, got)
	}
}

// urlText formats a URL with the standard library's query encoder.
func urlText(u pd.URL) string {
	query := url.Values{}
	for name, value := range map[string]string{"keyspace": u.Keyspace, "ca": u.CA, "cert": u.Cert, "key": u.Key} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return "tikv://" + strings.Join(u.Endpoints, ",") + "?" + query.Encode()
}

// Parsing a formatted URL returns the original. After random edits, the text is either rejected or parsed to a URL that
// also round-trips.
func TestURLsRoundTrip(t *testing.T) {
	endpoint := rapid.Custom(func(t *rapid.T) string {
		host := rapid.SampledFrom([]string{"pd", "pd-0.pd.svc", "10.0.0.1", "::1", "fd00::a:1"}).Draw(t, "host")
		return net.JoinHostPort(host, strconv.Itoa(rapid.IntRange(1, 65535).Draw(t, "port")))
	})
	rapid.Check(t, func(t *rapid.T) {
		want := pd.URL{
			Endpoints: rapid.SliceOfNDistinct(endpoint, 1, 4, rapid.ID).Draw(t, "endpoints"),
			Keyspace:  rapid.String().Draw(t, "keyspace"), CA: rapid.String().Draw(t, "ca"),
		}
		if file := rapid.String().Draw(t, "file"); file != "" && want.CA != "" {
			want.Cert, want.Key = file, file+".key"
		}
		text := urlText(want)
		got, err := pd.ParseURL(text)
		require.NoError(t, err)
		require.Equal(t, want, got)

		for range rapid.IntRange(1, 3).Draw(t, "edits") {
			from := rapid.IntRange(0, len(text)).Draw(t, "from")
			to := min(len(text), from+rapid.IntRange(0, 3).Draw(t, "cut"))
			text = text[:from] + rapid.StringMatching(`[][,:/?&=%#@+ a1\x00]{0,2}`).Draw(t, "insert") + text[to:]
		}
		if got, err = pd.ParseURL(text); err == nil {
			again, err := pd.ParseURL(urlText(got))
			require.NoError(t, err)
			require.Equal(t, got, again)
		}
	})
}

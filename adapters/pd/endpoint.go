package pd

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports/redact"
)

// ErrNoEndpoint reports an empty list of endpoints.
var ErrNoEndpoint = errscope.New("no PD endpoint given")

// EndpointError reports endpoints that are malformed, or through which PD cannot be used.
type EndpointError struct {
	// Endpoint is the malformed endpoint, or all endpoints joined by commas. It contains no user name and no password.
	Endpoint string
	// Malformed is true if Endpoint could not be parsed, in which case the client has not tried to connect.
	Malformed bool
	Err       error
}

// Error implements error.
func (e *EndpointError) Error() string {
	var search *searchError
	if errors.As(e.Err, &search) && len(search.reasons) > 1 {
		return "PD endpoints: " + search.Error()
	}
	return fmt.Sprintf("PD endpoint %s: %v", printable(e.Endpoint), e.Err)
}

// Unwrap returns the cause.
func (e *EndpointError) Unwrap() error { return e.Err }

func unreachable(endpoints []string, err error) error {
	return &EndpointError{Endpoint: strings.Join(endpoints, ","), Err: err}
}

// addressesOf returns each endpoint as host:port, without duplicates. An element may contain several endpoints,
// separated by commas.
func addressesOf(endpoints []string, encrypted bool) ([]string, error) {
	if len(endpoints) == 0 {
		return nil, ErrNoEndpoint
	}
	var addresses []string
	for _, element := range endpoints {
		malformed := func(endpoint string, err error) error {
			return &EndpointError{Endpoint: redact.Text(endpoint), Malformed: true, Err: err}
		}
		// A password may contain commas.
		if at := strings.LastIndexByte(element, '@'); at >= 0 {
			return nil, malformed(withoutUser(element), errors.New("no user is allowed in an endpoint; "+
				"remove the part up to the @"))
		}
		hasEndpoint := false
		for endpoint := range strings.SplitSeq(element, ",") {
			endpoint = strings.TrimSpace(endpoint)
			if endpoint == "" {
				continue
			}
			address, err := addressOf(endpoint, encrypted)
			if err != nil {
				return nil, malformed(endpoint, err)
			}
			hasEndpoint = true
			if !slices.Contains(addresses, address) {
				addresses = append(addresses, address)
			}
		}
		if !hasEndpoint {
			return nil, malformed(element, errors.New("empty"))
		}
	}
	return addresses, nil
}

func addressOf(endpoint string, encrypted bool) (string, error) {
	scheme, address, found := strings.Cut(endpoint, "://")
	switch {
	case !found:
		address = endpoint
	case strings.EqualFold(scheme, "http"):
	case IsURL(endpoint):
		return "", errors.New("a tikv:// URL cannot be used as an endpoint; pass it to ParseURL")
	case !strings.EqualFold(scheme, "https"):
		return "", fmt.Errorf("scheme %q is neither http nor https", scheme)
	case !encrypted:
		return "", errors.New("https, but no certificate authority was given")
	}
	address = strings.TrimRight(address, "/")
	if strings.ContainsAny(address, "/?#") {
		return "", errors.New("no path is allowed in an endpoint")
	}
	host, port, err := net.SplitHostPort(address)
	if ip, ipErr := netip.ParseAddr(strings.Trim(address, "[]")); err != nil && ipErr == nil && ip.Is6() {
		return "", errors.New("not of the form [address]:port, as IPv6 addresses are written")
	}
	if err != nil || port == "" && host != "" {
		return "", errors.New("not of the form host:port; the usual port of PD is 2379")
	}
	if _, ipErr := netip.ParseAddr(host); host == "" || strings.ContainsFunc(host, invalidInHost) ||
		strings.Contains(host, ":") && ipErr != nil {
		return "", errors.New("not of the form host:port")
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return "", errors.New("not a port from 1 to 65535")
	}
	return net.JoinHostPort(host, strconv.FormatUint(n, 10)), nil
}

// invalidInHost reports whether a character can occur neither in a host name nor in an IP address.
func invalidInHost(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.:", r)
}

// withoutUser removes the user name and the password from an endpoint.
func withoutUser(endpoint string) string {
	at := strings.LastIndexByte(endpoint, '@')
	if at < 0 {
		return endpoint
	}
	if scheme, _, found := strings.Cut(endpoint[:at], "://"); found && !strings.ContainsFunc(scheme, notLetter) {
		return scheme + "://" + endpoint[at+1:]
	}
	return endpoint[at+1:]
}

func notLetter(r rune) bool { return !unicode.IsLetter(r) }

// printable quotes a text that contains control characters.
func printable(s string) string {
	if strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}

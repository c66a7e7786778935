package config

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/tikvx/tikvx/ports/redact"
)

// wrongScheme is spelled as in client-go.
const wrongScheme = "Uri scheme expected [tikv] but found [%s]"

// ParsePath returns the PD endpoints and the two parameters of a URL such as
// "tikv://pd1:2379,pd2:2379?keyspaceName=app&disableGC=true". It ignores a path and other parameters.
func ParsePath(path string) (pdAddrs []string, disableGC bool, keyspaceName string, err error) {
	u, err := url.Parse(path)
	if err != nil && redact.HasSecret(path) { // the cause may quote a part of the password
		err = &url.Error{Op: "parse", URL: redact.Placeholder, Err: errors.New("invalid URL")}
	}
	if err != nil {
		return nil, false, "", err
	}
	if u.Scheme != "tikv" {
		//lint:ignore ST1005 the text is that of client-go
		return nil, false, "", fmt.Errorf(wrongScheme, u.Scheme)
	}
	parameters := u.Query()
	flag, keyspaceName := strings.ToLower(parameters.Get("disableGC")), parameters.Get("keyspaceName")
	if flag != "" && flag != "true" && flag != "false" {
		return nil, false, keyspaceName, errors.New("disableGC flag should be true/false")
	}
	return strings.Split(u.Host, ","), flag == "true", keyspaceName, nil
}

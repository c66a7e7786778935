package connect

import (
	"fmt"
	"os"
	"strings"

	"github.com/tikvx/tikvx"
)

// overloadVariable switches overload control, for which client-go's API has no setting.
const overloadVariable = "TIKVX_OVERLOAD_CONTROL"

// environmentOptions returns the options that the process's environment asks for.
func environmentOptions() ([]tikvx.ClientOption, error) {
	switch value := os.Getenv(overloadVariable); strings.ToLower(strings.TrimSpace(value)) {
	case "", "on", "true", "1":
		return nil, nil
	case "off", "false", "0":
		return []tikvx.ClientOption{tikvx.WithoutOverloadControl()}, nil
	default:
		return nil, fmt.Errorf("%s is %q; set it to on or off", overloadVariable, value)
	}
}

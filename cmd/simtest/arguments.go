package main

import "strings"

// flagName returns the name of the flag in an argument such as -C or --C=dir, or "".
func flagName(arg string) string {
	if !strings.HasPrefix(arg, "-") {
		return ""
	}
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
	return name
}

// cutChdir separates the flag -C, which Go requires to come first, from the other arguments.
func cutChdir(args []string) (chdir, rest []string) {
	if len(args) == 0 || flagName(args[0]) != "C" {
		return nil, args
	}
	if len(args) == 1 || strings.Contains(args[0], "=") {
		return args[:1], args[1:]
	}
	return args[:2], args[2:]
}

// hasOverlay reports whether the arguments give go test an overlay.
func hasOverlay(args []string) bool {
	for _, arg := range args {
		if arg == "--" || flagName(arg) == "args" {
			break
		}
		if flagName(arg) == "overlay" {
			return true
		}
	}
	return false
}

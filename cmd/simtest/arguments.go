package main

import (
	"regexp"
	"strings"
)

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

// coverPatterns returns the package patterns of the last -coverpkg, which overrides earlier ones.
func coverPatterns(args []string) (patterns []string) {
	for i, arg := range args {
		if arg == "--" || flagName(arg) == "args" {
			break
		}
		if flagName(arg) != "coverpkg" {
			continue
		}
		_, value, inline := strings.Cut(arg, "=")
		if !inline && i+1 < len(args) {
			value = args[i+1]
		}
		patterns = strings.Split(value, ",")
	}
	return patterns
}

// matchesStandard reports whether a pattern of -coverpkg matches the given package of the standard library.
func matchesStandard(pattern, pkg string) bool {
	if pattern == "all" || pattern == "std" {
		return true
	}
	expr := strings.ReplaceAll(regexp.QuoteMeta(pattern), `\.\.\.`, ".*")
	if parent, found := strings.CutSuffix(expr, "/.*"); found { // sync/... also matches sync
		expr = parent + "(/.*)?"
	}
	matched, _ := regexp.MatchString("^"+expr+"$", pkg) // only a pattern that is not UTF-8 is invalid
	return matched
}

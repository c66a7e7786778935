//go:build gc && !purego

#include "textflag.h"

// func goroutineAddress() unsafe.Pointer
TEXT ·goroutineAddress(SB), NOSPLIT, $0-8
	MOVD g, ret+0(FP)
	RET

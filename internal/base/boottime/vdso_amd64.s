#include "textflag.h"

// func call(function uintptr) int64
//
// The kernel's function is C: it wants the stack aligned to 16 bytes, says not how much of it it needs (as good as nothing; 4128 bytes where the kernel was built with probes of
// the stack, see Go's issue 20427), keeps R12 to R15, BX and BP, and spoils the rest, as functions of ABI0 may.
//
// The frame is that room: this function is not NOSPLIT, so the stack is grown before it begins. C runs from the frame's top downwards.
//
// Nothing can move the stack meanwhile, or make the collector look at it. The runtime stops a goroutine only at the start of such a function or, by signal, at a PC of compiled
// Go: neither this function nor the vDSO is that (runtime.isAsyncSafePoint). Signals are handled on a stack of their own, and find the goroutine by the thread's TLS, which C leaves alone.
// Because SP is written here the assembler marks the function SPWRITE: a profile's sample ends here, or says "ExternalCode" within the vDSO.
TEXT ·call(SB), 0, $4608-16
	MOVQ	function+0(FP), AX
	MOVQ	SP, R12
	LEAQ	room-32(SP), SI // 24 bytes below the frame's top at least
	ANDQ	$~15, SI
	MOVQ	SI, SP // the result is at the top, C's frames are below
	MOVQ	$7, DI // CLOCK_BOOTTIME
	CALL	AX
	MOVQ	0(SP), CX // s
	MOVQ	8(SP), DX // ns
	MOVQ	R12, SP
	IMULQ	$1000000000, CX
	ADDQ	DX, CX
	TESTL	AX, AX
	JEQ	done
	MOVQ	$-1, CX
done:
	MOVQ	CX, ret+8(FP)
	RET

//go:build !linux

package launch

import "syscall"

// Suspending needs Linux. Elsewhere sending either signal fails.
const sigStop, sigCont = syscall.Signal(-1), syscall.Signal(-2)

// ChildAttr leaves a child in the parent's process group: nothing else would end
// it when the terminal closes.
func ChildAttr() *syscall.SysProcAttr { return nil }

//go:build !linux

package torture

import "syscall"

// Torture needs Linux. Elsewhere sending either signal fails.
const sigStop, sigCont = syscall.Signal(-1), syscall.Signal(-2)

func endWithParent() *syscall.SysProcAttr { return nil }

package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"
	"unicode"
)

// runProcess runs a profile's credential_process, without a shell. Its arguments
// and its standard error stay out of errors, since they may hold secrets.
func runProcess(ctx context.Context, command string) (issued, error) {
	args, err := splitCommand(command)
	if err != nil {
		return issued{}, err
	}
	if _, err := exec.LookPath(args[0]); err != nil && strings.Contains(args[0], " ") {
		return issued{}, errors.New("the quoted program cannot be run; put its arguments outside the quotes")
	}
	var out processOutput
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.WaitDelay = &out, time.Second // an agent that it starts may keep the pipe open
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return issued{}, fmt.Errorf("%q: %w; run it as the broker's user to see why", args[0], cmp.Or(ctx.Err(), err))
	}
	got, err := parseIssued(out)
	if err == nil && got.Version != 1 {
		err = fmt.Errorf("its output has Version %d; only 1 is supported", got.Version)
	}
	return got, err
}

type processOutput []byte

func (o *processOutput) Write(p []byte) (int, error) {
	if len(*o)+len(p) > maxIssuedBytes {
		return 0, errors.New("its output is too long")
	}
	*o = append(*o, p...)
	return len(p), nil
}

// splitCommand splits at spaces outside quotes, up to a comment. A backslash
// escapes the next character, except in single quotes.
func splitCommand(command string) (args []string, _ error) {
	var quote rune
	inWord, escaped := false, false
	for _, r := range command {
		if quote == 0 && !escaped && unicode.IsSpace(r) {
			inWord = false
			continue
		}
		if !inWord {
			if r == '#' || r == ';' {
				break
			}
			args, inWord = append(args, ""), true
		}
		switch {
		case !escaped && r == '\\' && quote != '\'':
			escaped = true
		case !escaped && r == quote:
			quote = 0
		case !escaped && quote == 0 && (r == '"' || r == '\''):
			quote = r
		default:
			args[len(args)-1] += string(r)
			escaped = false
		}
	}
	if len(args) == 0 || quote != 0 || escaped {
		return nil, errors.New("the command is empty, or ends within quotes or with a backslash")
	}
	return args, nil
}

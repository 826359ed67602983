package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// Each script passes the words up to the cursor to `teralog completion --words`.
var completionScripts = map[string]string{
	"bash": `_teralog() {
	local IFS=$'\n'
	COMPREPLY=($("$1" completion --words "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _teralog teralog
`,
	"zsh": `_teralog() {
	local -a found
	found=(${(f)"$("${words[1]}" completion --words "${(@)words[2,CURRENT]}" 2>/dev/null)"})
	if (( $#found )); then compadd -- $found; else _files; fi
}
compdef _teralog teralog
`,
	"fish": `function __teralog_complete
	set -l words (commandline -opc)
	set -l current (commandline -ct)
	set -e words[1]
	teralog completion --words $words "$current" 2>/dev/null
end
complete -c teralog -n '__teralog_complete | string length -q' -f -a '(__teralog_complete)'
`,
}

const completionHelp = `Usage: teralog completion SHELL

Prints a script that completes commands and flags.

Commands:
  bash  in ~/.bashrc: eval "$(teralog completion bash)"
  zsh   in ~/.zshrc, after compinit: eval "$(teralog completion zsh)"
  fish  in config.fish: teralog completion fish | source
`

// Completion is the command `teralog completion`. It reads candidates from the
// help text, so that the two cannot disagree: help returns what --help prints
// for a command path such as topic create.
func Completion(args []string, out io.Writer, help func(path []string) string) (err error) {
	switch {
	case len(args) > 1 && args[0] == "--words":
		for _, word := range complete(args[1:], help) {
			_, err = fmt.Fprintln(out, word)
		}
	case slices.Contains(args, "--help") || slices.Contains(args, "-h"):
		_, err = io.WriteString(out, completionHelp)
	case len(args) == 1 && completionScripts[args[0]] != "":
		_, err = io.WriteString(out, completionScripts[args[0]])
	default:
		err = usageError("expected one of bash, zsh, fish")
	}
	return err
}

var (
	helpCommands = regexp.MustCompile(`(?m)^(?:Commands|Workloads):\n(?:  .*\n)+`)
	helpCommand  = regexp.MustCompile(`(?m)^  ([a-z][\w-]*)`)
	helpUsage    = regexp.MustCompile(`^Usage: teralog ([a-z]+) ([a-z|-]+) `)
	helpFlags    = regexp.MustCompile(`(?m)^ +(--?\w[\w.-]*(?:, --?[\w.-]+)*)`)
)

// complete returns the candidates for the last word.
func complete(words []string, help func([]string) string) []string {
	listed := func(item *regexp.Regexp, text string) (names []string) {
		for _, m := range item.FindAllStringSubmatch(text, -1) {
			names = append(names, strings.Split(m[1], ", ")...)
		}
		return names
	}
	last := words[len(words)-1]
	for depth := 0; ; depth++ {
		text := help(slices.Clip(words[:depth]))
		found := listed(helpCommand, helpCommands.FindString(text))
		if m := helpUsage.FindStringSubmatch(text); m != nil && depth == 1 && found == nil && m[1] == words[0] {
			found = strings.Split(m[2], "|")
		}
		switch more := depth < len(words)-1; {
		case more && slices.Contains(found, words[depth]):
			continue
		case strings.HasPrefix(last, "-"):
			found = listed(helpFlags, text)
		case more:
			return nil
		}
		return slices.DeleteFunc(found, func(name string) bool { return !strings.HasPrefix(name, last) })
	}
}

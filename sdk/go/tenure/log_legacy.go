//go:build !go1.21

package tenure

import "log"

// defaultLogger prints warnings with package log.
type defaultLogger struct{}

func (defaultLogger) Debug(string, ...any) {}

func (defaultLogger) Warn(message string, args ...any) {
	log.Println(append([]any{"WARN", message}, args...)...)
}

//go:build go1.21

package tenure

import (
	"fmt"
	"log/slog"
)

// defaultLogger follows later changes of slog's default logger.
type defaultLogger struct{}

var _ Logger = (*slog.Logger)(nil)

func (defaultLogger) Debug(message string, args ...any) { slog.Debug(message, args...) }
func (defaultLogger) Warn(message string, args ...any)  { slog.Warn(message, args...) }

// LogValue keeps the values out of structured logs, which would encode them as JSON.
func (d Data) LogValue() slog.Value { return slog.StringValue(d.String()) }

// LogValue keeps the values of Data out of structured logs.
func (s KVSecret) LogValue() slog.Value { return printed(s) }

// LogValue keeps the values of Data out of structured logs.
func (e KVEvent) LogValue() slog.Value { return printed(e) }

// LogValue keeps the values of the events out of structured logs.
func (c KVChanges) LogValue() slog.Value { return printed(c) }

// LogValue keeps the values of Data, and a raw body, out of structured logs.
func (r Response) LogValue() slog.Value { return printed(r) }

// LogValue keeps the values of KeyInfo out of structured logs.
func (r ListResponse) LogValue() slog.Value { return printed(r) }

// LogValue keeps a secret's values out of structured logs.
func (r Result[T]) LogValue() slog.Value { return printed(r) }

// printed uses fmt, which redacts nested values. slog resolves only the outermost one.
func printed(value any) slog.Value { return slog.StringValue(fmt.Sprintf("%+v", value)) }

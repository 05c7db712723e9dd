package dev.triumvir.spring.internal.support;

import org.springframework.boot.diagnostics.AbstractFailureAnalyzer;
import org.springframework.boot.diagnostics.FailureAnalysis;

/** Stops the start of an application. It has no cause, since those of drivers and of the binder can quote passwords. */
public final class SetupException extends IllegalStateException {
    private static final long serialVersionUID = 1;

    private final String problem;
    private final String action;

    public SetupException(String problem, String action) {
        super(problem + " " + action);
        this.problem = problem;
        this.action = action;
    }

    /** Lets Boot print the problem and the action in place of a stack trace. */
    static final class Analyzer extends AbstractFailureAnalyzer<SetupException> {
        @Override
        protected FailureAnalysis analyze(Throwable failure, SetupException cause) {
            return new FailureAnalysis(cause.problem, cause.action, cause);
        }
    }
}

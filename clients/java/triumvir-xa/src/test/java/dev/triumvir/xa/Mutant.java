package dev.triumvir.xa;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringWriter;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.Stream;
import javax.tools.JavaCompiler;
import javax.tools.StandardJavaFileManager;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.InvocationInterceptor;
import org.junit.jupiter.api.extension.ReflectiveInvocationContext;
import org.junit.platform.commons.support.ReflectionSupport;

/** Loads a copy of the library and of its tests, in which one source file is patched. Only the servers are shared. */
final class Mutant extends ClassLoader {
    private static final JavaCompiler COMPILER = ToolProvider.getSystemJavaCompiler();
    private static final StandardJavaFileManager FILES = COMPILER.getStandardFileManager(null, null, null);

    private final Path directory;

    private Mutant(KeptAndBroken patch) throws IOException {
        super(Mutant.class.getClassLoader());
        directory = Files.createTempDirectory(Files.createDirectories(Path.of("target/mutants")), patch.in());
        String file = patch.in() + ".java";
        String source;
        try (Stream<Path> all = Files.walk(Path.of("src/main/java"))) {
            source = Files.readString(all.filter(path -> path.endsWith(file)).findAny().orElseThrow());
        }
        assertThat(source)
                .withFailMessage("%s must have this text exactly once: %s", file, patch.replace())
                .containsOnlyOnce(patch.replace());
        compile(Files.writeString(directory.resolve(file), source.replace(patch.replace(), patch.with())));
    }

    private static synchronized void compile(Path source) {
        var errors = new StringWriter();
        List<String> options = List.of("-proc:none", "-d", source.getParent().toString());
        boolean isCompiled = COMPILER.getTask(errors, FILES, null, options, null, FILES.getJavaFileObjects(source))
                .call();
        assertThat(isCompiled).withFailMessage(errors::toString).isTrue();
    }

    @Override
    protected synchronized Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
        if (!name.startsWith("dev.triumvir.xa.") || name.equals(Shared.class.getName())) {
            return super.loadClass(name, resolve);
        }
        Class<?> loaded = findLoadedClass(name);
        return loaded == null ? findClass(name) : loaded;
    }

    @Override
    protected Class<?> findClass(String name) throws ClassNotFoundException {
        String file = name.replace('.', '/') + ".class";
        Path patched = directory.resolve(file);
        try (InputStream in = Files.exists(patched) ? Files.newInputStream(patched) : getResourceAsStream(file)) {
            if (in == null) {
                throw new ClassNotFoundException(name);
            }
            byte[] code = in.readAllBytes();
            return defineClass(name, code, 0, code.length);
        } catch (IOException e) {
            throw new ClassNotFoundException(name, e);
        }
    }

    /** Runs a {@link Scenario}'s test inside a mutant if its argument is false. */
    static final class Runner implements InvocationInterceptor {
        @Override
        public void interceptTestTemplateMethod(
                Invocation<Void> invocation, ReflectiveInvocationContext<Method> call, ExtensionContext context)
                throws Throwable {
            if (call.getArguments().get(0).equals(true)) {
                invocation.proceed();
                return;
            }
            invocation.skip();
            Method test = call.getExecutable();
            Class<?> type = new Mutant(test.getAnnotation(KeptAndBroken.class))
                    .loadClass(call.getTargetClass().getName());
            Object copy = ReflectionSupport.newInstance(type);
            try {
                ReflectionSupport.invokeMethod(type.getDeclaredMethod(test.getName(), boolean.class), copy, false);
            } finally {
                ReflectionSupport.invokeMethod(ReflectionSupport.findMethod(type, "closeAll").orElseThrow(), copy);
            }
        }
    }
}

package dev.triumvir.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.cglib.proxy.Enhancer;
import org.springframework.cglib.proxy.Factory;
import org.springframework.cglib.proxy.MethodInterceptor;
import org.springframework.objenesis.SpringObjenesis;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Dynamic proxies around the objects of pools. */
final class Proxies {
    private static final Log LOG = LogFactory.getLog(Proxies.class);

    /** Spring's own interfaces would lead past a guard. */
    private static final ClassValue<Class<?>[]> GUARDED = new ClassValue<>() {
        @Override
        protected Class<?>[] computeValue(Class<?> type) {
            return Stream.concat(interfaces(type), Stream.of(Guard.Mark.class))
                    .distinct()
                    .filter(it -> !it.getName().startsWith("org.springframework.") && canImplement(it))
                    .toArray(Class<?>[]::new);
        }
    };

    private Proxies() {}

    /** A guard with the interfaces of {@code subject}. It equals that, too, as Spring expects of a connection. */
    static Object guard(Object subject, InvocationHandler handler) {
        return Proxy.newProxyInstance(
                Proxies.class.getClassLoader(), GUARDED.get(subject.getClass()), new Guarding(subject, handler));
    }

    /** The same, but also of the class of {@code subject} if that can be extended. */
    static Object guardOfClass(Object subject, InvocationHandler handler) {
        try {
            // A final method would run on the empty fields of the subclass.
            if (Stream.of(subject.getClass().getMethods()).noneMatch(Proxies::isFinal)) {
                return extend(subject, new Guarding(subject, handler));
            }
        } catch (RuntimeException | LinkageError e) {
            LOG.debug("Cannot extend " + subject.getClass().getName(), e);
        }
        return guard(subject, handler);
    }

    /** The handler of a guard, or else null. */
    static InvocationHandler handlerOf(Object object) {
        return Proxy.isProxyClass(object.getClass()) && Proxy.getInvocationHandler(object) instanceof Guarding it
                ? it.handler()
                : null;
    }

    /** A proxy that equals only itself. Its text is that of {@code subject}. */
    static Object of(Object subject, InvocationHandler handler, Class<?>... types) {
        return Proxy.newProxyInstance(Proxies.class.getClassLoader(), types, (self, method, arguments) -> {
            if (method.getDeclaringClass() != Object.class) {
                return handler.invoke(self, method, arguments);
            }
            return switch (method.getName()) {
                case "equals" -> self == arguments[0];
                case "hashCode" -> System.identityHashCode(self);
                default -> subject.toString();
            };
        });
    }

    static Object forward(Object target, Method method, Object[] arguments) throws Throwable {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }

    private static boolean isFinal(Method method) {
        int modifiers = method.getModifiers();
        return Modifier.isFinal(modifiers)
                && !Modifier.isStatic(modifiers)
                && method.getDeclaringClass() != Object.class;
    }

    /** The proxies of Spring's AOP would answer {@code equals} and {@code hashCode} themselves. */
    private static Object extend(Object subject, InvocationHandler handler) {
        Enhancer enhancer = new Enhancer();
        enhancer.setSuperclass(subject.getClass());
        enhancer.setInterfaces(new Class<?>[] {Guard.Mark.class});
        enhancer.setCallbackType(MethodInterceptor.class);
        Class<?> subclass = enhancer.createClass();
        Factory proxy = (Factory) new SpringObjenesis().newInstance(subclass);
        proxy.setCallback(0, (MethodInterceptor) (self, method, arguments, inherited) -> {
            method.trySetAccessible();
            return method.getName().equals("finalize") ? null : handler.invoke(self, method, arguments);
        });
        return proxy;
    }

    private static Stream<Class<?>> interfaces(Class<?> type) {
        Stream<Class<?>> inherited = Stream.<Class<?>>concat(
                        Stream.of(type.getInterfaces()), Stream.ofNullable(type.getSuperclass()))
                .flatMap(Proxies::interfaces);
        return type.isInterface() ? Stream.concat(Stream.of(type), inherited) : inherited;
    }

    private static boolean canImplement(Class<?> type) {
        try {
            // This fails if a method needs a library that is missing.
            ReflectionUtils.getDeclaredMethods(type);
            return Modifier.isPublic(type.getModifiers())
                    && !type.isSealed()
                    && type.getModule().isExported(type.getPackageName())
                    && ClassUtils.isVisible(type, Proxies.class.getClassLoader());
        } catch (LinkageError | IllegalStateException e) {
            return false;
        }
    }

    private record Guarding(Object subject, InvocationHandler handler) implements InvocationHandler {
        @Override
        public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
            if (ReflectionUtils.isEqualsMethod(method) && self == arguments[0]) {
                return true;
            }
            return method.getDeclaringClass() == Object.class
                    ? forward(subject, method, arguments)
                    : handler.invoke(self, method, arguments);
        }
    }
}

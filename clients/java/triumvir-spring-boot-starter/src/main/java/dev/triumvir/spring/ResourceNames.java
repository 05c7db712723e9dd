package dev.triumvir.spring;

import java.lang.reflect.Method;
import org.springframework.beans.factory.support.SimpleInstantiationStrategy;
import org.springframework.context.annotation.Bean;
import org.springframework.core.annotation.AnnotatedElementUtils;

/** Names a resource after the bean that is being created: Boot's wrapper interfaces pass no name. */
final class ResourceNames {
    private ResourceNames() {}

    /** The name of the application's {@code @Bean} method that runs now, or else the name for Boot's own bean. */
    static String current(String ofBoot) {
        Method method = SimpleInstantiationStrategy.getCurrentlyInvokedFactoryMethod();
        if (method == null || method.getDeclaringClass().getName().startsWith("org.springframework.boot.")) {
            return ofBoot;
        }
        Bean bean = AnnotatedElementUtils.findMergedAnnotation(method, Bean.class);
        return bean == null || bean.name().length == 0 ? method.getName() : bean.name()[0];
    }
}

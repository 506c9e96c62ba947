<script setup lang="ts">
const { file, manifest } = useRuntimeConfig().public;
const setting = useState(() => process.env.GREETING);
const compiled = import.meta.env.VITE_FILE;
</script>

<template>
  <p>file={{ file }} manifest={{ manifest }} setting={{ setting }} compiled={{ compiled }}</p>
</template>

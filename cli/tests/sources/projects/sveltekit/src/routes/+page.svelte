<script lang="ts">
	let { data } = $props();
</script>

<p>{data.text}</p>

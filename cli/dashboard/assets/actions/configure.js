// Changes to an app's settings and domains. ui/dialog.js describes the format.

const REPLACED = 'The next deploy of a manifest or compose file replaces this setting.';
const force = { name: 'force', type: 'checkbox', label: 'Apply it even if today’s offers do not fit' };
const configure = (app, options) => ({ command: 'configure', args: [app], options });
const amount = (label, initial, hint) => ({ name: 'amount', label, initial, placeholder: '20 EUR', hint });

/** A region is stored beside its countries. Left in the field, it would bring back those that the user deletes. */
function editable(codes) {
  const countries = codes.filter((code) => !['EU', 'EEA', 'UK'].includes(code));
  return (countries.length ? countries : codes).join(', ');
}

export const changeCountries = (app, { home, away }) => ({
  title: 'Change the countries',
  label: 'Change',
  text: `The app and its data stay in these countries. ${REPLACED}`,
  fields: [
    {
      name: 'home',
      label: 'Countries',
      initial: editable(home) || 'any',
      required: true,
      hint: 'Codes such as “FR, DE”, the regions EU and EEA, or “any”.',
    },
    {
      name: 'away',
      label: 'Read replicas',
      initial: editable(away) || undefined,
      hint: 'Optional: further countries that get a copy. Not for apps with volumes.',
    },
    { name: 'move', type: 'checkbox', label: 'Allow the app and its data to move', required: true },
    force,
  ],
  call: (values) => configure(app, { ...values, away: values.away ?? (away.length > 0 && 'none') }),
  done: () => 'The countries are set. The overview shows the progress of any move.',
});

export const changePrice = (app, price) => ({
  title: 'Change the price ceiling',
  label: 'Change',
  text: `It limits the offers that the app accepts, so a low one can prevent a failover. ${REPLACED}`,
  fields: [amount('Price per month', price ?? undefined, 'For the whole app. Leave it empty for the default.'), force],
  call: ({ amount = 'none', force }) => configure(app, { 'max-price': amount, force }),
  done: () => 'The price ceiling is set.',
});

export const changeBudget = (app, budget) => ({
  title: 'Change the budget',
  label: 'Change',
  text: 'You are warned from 80% of the budget. At 100% the app stops growing, but keeps running.',
  fields: [
    amount(
      'Budget per month',
      budget ? `${budget.limit_micros / 1e6} ${budget.currency}` : undefined,
      'Leave it empty for no budget.',
    ),
  ],
  call: ({ amount = 'none' }) => ({ command: 'budget', args: [app, amount] }),
  done: ({ budget }) => (budget ? 'The budget is set.' : 'The app has no budget.'),
});

export const setVariable = (app, name, value) => ({
  ...(name ? { title: `Change ${name}`, label: 'Change' } : { title: 'Set a variable', icon: 'plus' }),
  text: `The app restarts with it. ${REPLACED}`,
  fields: [
    { name: 'name', label: 'Name', initial: name, readonly: Boolean(name), pattern: '[^=]+', required: true },
    {
      name: 'value',
      label: 'Value',
      initial: value,
      tag: value?.includes('\n') ? 'textarea' : 'input',
      hint: 'It is not encrypted. For a password, set a secret.',
    },
  ],
  call: ({ name = '', value = '' }) => configure(app, { env: `${name}=${value}` }),
  done: () => 'The variable is set.',
});

export const removeVariable = (app, name) => ({
  title: `Remove ${name}`,
  label: 'Remove',
  danger: true,
  text: `The app restarts without it. ${REPLACED}`,
  call: () => configure(app, { unset: name }),
  done: () => 'The variable is removed.',
});

export const addDomain = (app) => ({
  title: 'Add a domain',
  icon: 'plus',
  text: 'The domain gets a certificate once its DNS records exist.',
  fields: [{ name: 'domain', label: 'Domain', placeholder: 'www.example.org', required: true }],
  call: ({ domain = '' }) => ({ command: 'domains add', args: [app, domain] }),
  done: ({ records }) => (records.length ? 'Now create the DNS records on the Domains tab.' : 'Its records exist.'),
});

export const removeDomain = (app, domain) => ({
  title: `Remove ${domain}`,
  label: 'Remove',
  danger: true,
  text: 'The app stops answering under this name.',
  call: () => ({ command: 'domains rm', args: [app, domain] }),
  done: () => 'Delete its DNS records too.',
});
